{{- if eq .Values.mode "node" }}
# Roles for snapshots (docs/backup/snapshots.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-edit
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true", app.kubernetes.io/component: copies}
rules:
- {apiGroups: [remora.dev], resources: [snapshots, snapshotschedules], verbs: [get, list, watch, create, update, patch, delete]}
---
# The installation does not bind this role. To enable snapshot hooks in a namespace, bind the role
# to the controller there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-hooks, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
{{- end }}
