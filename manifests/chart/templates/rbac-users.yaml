# Users who can view a namespace can view its volumes. Only administrators may change volumes,
# because write access to a Volume object would let a user give its data a different owner.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [remora.dev], resources: [volumes, snapshots, snapshotschedules], verbs: [get, list, watch]}
---
# All authenticated users may read VolumeClasses.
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
---
# Bind this role to the service account whose token scrapes the keepers and the controller
# (docs/reference/metrics.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-metrics}
rules:
- {nonResourceURLs: [/metrics], verbs: [get]}
