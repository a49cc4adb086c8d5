# Generated from manifests/chart/templates/rbac-users.yaml by go generate; change that file.
# Users who can view a namespace can view its volumes, and the controller's report on them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [remora.dev], resources: [volumes, snapshots, snapshotschedules, storagereports], verbs: [get, list, watch]}
---
# All authenticated users may read classes, and when the controller has last updated the reports.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-classes}
rules:
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [get, list, watch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [remora-reports], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-classes}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-classes}
subjects: [{kind: Group, name: "system:authenticated", apiGroup: rbac.authorization.k8s.io}]
---
# Bind this role to the service account whose token scrapes the node plugins, the keepers and the controller
# (docs/reference/metrics.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-metrics}
rules:
- {nonResourceURLs: [/metrics], verbs: [get]}
