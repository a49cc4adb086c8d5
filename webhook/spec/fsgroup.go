package spec

// FSGroupPolicyVariable passes the pod's fsGroupChangePolicy to its sidecar. It is set exactly when
// the pod has an fsGroup. It is not a flag, because older sidecars and webhooks reject unknown flags.
const FSGroupPolicyVariable = "REMORA_FS_GROUP_POLICY"
