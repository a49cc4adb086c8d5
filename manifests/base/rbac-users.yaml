# Who may look into a namespace may look at its volumes. Only administrators may change them: whoever could write a Volume
# object could name another as the owner of its data.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [remora.dev], resources: [volumes, snapshots, snapshotschedules], verbs: [get, list, watch]}
---
# Everybody may see which classes there are.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-classes}
rules:
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-classes}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-classes}
subjects: [{kind: Group, name: "system:authenticated", apiGroup: rbac.authorization.k8s.io}]
