# What the controller may do. policies-copies.yaml narrows what RBAC cannot: which pods, which namespace.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-controller, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [remora.dev], resources: [volumes], verbs: [list, watch, update, delete]}
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [list, watch]}
- {apiGroups: [remora.dev], resources: [snapshots], verbs: [get, list, watch, create, delete]}
- {apiGroups: [remora.dev], resources: [snapshotschedules], verbs: [list, watch]}
- {apiGroups: [remora.dev], resources: [snapshots/status, snapshotschedules/status], verbs: [update]}
- {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [list, watch]}
# Failover, and the images of sidecars.
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, patch, delete]}
- {apiGroups: [""], resources: [events], verbs: [create]}
# Whether a volume's workload is gone, and whether Remora is being removed.
- {apiGroups: [apps], resources: [statefulsets, deployments, daemonsets], verbs: [get]}
- {apiGroups: [batch], resources: [jobs, cronjobs], verbs: [get]}
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], resourceNames: [volumes.remora.dev], verbs: [get]}
# The namespace remora-keys is in no manifest, so that it outlives them.
- {apiGroups: [""], resources: [namespaces], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [remora-keys-reader, remora-keys-writer], verbs: [bind]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-controller, labels: {app.kubernetes.io/component: copies}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-controller}
subjects: [{kind: ServiceAccount, name: remora-controller, namespace: remora-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch, delete]}
- {apiGroups: [""], resources: [secrets], verbs: [get, delete]}
- {apiGroups: [""], resources: [pods], verbs: [create]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-controller}
subjects: [{kind: ServiceAccount, name: remora-controller, namespace: remora-system}]
---
# Bound in remora-keys alone: to the node plugin, and to the controller.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-keys-reader, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get]}
- {apiGroups: [""], resources: [configmaps], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-keys-writer, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [secrets, configmaps], verbs: [get, list, watch, create, update, delete]}
