# What the node plugin may do. A node that is taken over has these rights: it can read the keys of all sealed volumes, and
# change Volume objects. It cannot create, change or delete pods, and it cannot read secrets of any other namespace.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-node, namespace: remora-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-node}
rules:
# Whether the pod that kubelet names exists, runs on this node and was injected, in a namespace that opted in.
- {apiGroups: [""], resources: [pods, namespaces], verbs: [get]}
# Which workload a pod belongs to, and how many pods that has: it names the volume.
- {apiGroups: [""], resources: [replicationcontrollers], verbs: [get]}
- {apiGroups: [apps], resources: [replicasets, deployments], verbs: [get]}
- {apiGroups: [batch], resources: [jobs], verbs: [get]}
# The same of any other controller (Argo Rollouts, Kruise, a DeploymentConfig): a scale is a number of pods, and nothing else.
- {apiGroups: ["*"], resources: ["*/scale"], verbs: [get]}
# The volumes' members and owners. Never delete: a volume outlives its pods.
- {apiGroups: [remora.dev], resources: [volumes], verbs: [get, list, watch, create, update]}
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [get]}
# Why a pod waits.
- {apiGroups: [""], resources: [events], verbs: [create]}
# When the kubelet evicts pods: asked of the node's own kubelet, and no way to its other answers (Kubernetes 1.33).
- {apiGroups: [""], resources: [nodes/configz], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-node}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-node}
subjects: [{kind: ServiceAccount, name: remora-node, namespace: remora-system}]
---
# The keys of sealed volumes are Secrets of this namespace, where no tenant can look.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-node, namespace: remora-system}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get, create]}
# The address book. A policy lets it write its own entry only.
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-node, namespace: remora-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-node}
subjects: [{kind: ServiceAccount, name: remora-node, namespace: remora-system}]
