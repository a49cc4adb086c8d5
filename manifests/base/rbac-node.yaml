# Generated from manifests/chart/templates/rbac-node.yaml by go generate; change that file.
# Permissions of the node plugin. An attacker who compromises a node gains them. They include no
# Secrets, and policies-copies.yaml limits the writes to the node's own objects and Volumes.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-node, namespace: remora-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-node}
rules:
# To verify that the pod named by the kubelet exists, runs on this node, was injected, and is in an
# opted-in namespace.
- {apiGroups: [""], resources: [pods, namespaces], verbs: [get]}
# To keep replicas in separate zones when a pod starts on a node without one.
- {apiGroups: [""], resources: [nodes], verbs: [get]}
# To find the Volumes of a pod's claims.
- {apiGroups: [""], resources: [persistentvolumeclaims, persistentvolumes], verbs: [get]}
# To find a pod's workload and its pod count, which determine the name of the volume.
- {apiGroups: [""], resources: [replicationcontrollers], verbs: [get]}
- {apiGroups: [apps], resources: [replicasets, deployments], verbs: [get]}
- {apiGroups: [batch], resources: [jobs], verbs: [get]}
# To read the pod count of any other workload type (Argo Rollouts, Kruise, DeploymentConfig). The
# scale subresource exposes little else.
- {apiGroups: ["*"], resources: ["*/scale"], verbs: [get]}
# To see whether a backup tool has restored a workload.
- {apiGroups: [apps], resources: [statefulsets, daemonsets], verbs: [get]}
# To record the members and the owner of each volume. The verb delete is omitted, because a volume
# outlives its pods.
- {apiGroups: [remora.dev], resources: [volumes], verbs: [get, list, watch, create, update]}
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [get]}
# To report why a pod is waiting to start.
- {apiGroups: [""], resources: [events], verbs: [create]}
# To read the eviction thresholds from the node's own kubelet. This subresource (Kubernetes 1.33)
# grants no access to the rest of the kubelet API.
- {apiGroups: [""], resources: [nodes/configz], verbs: [get]}
# To let the API server's pod proxy read the status of sidecars.
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], resourceNames: [kubernetes], verbs: [get]}
# To authorize the clients that scrape the metrics of tenants.
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-node}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-node}
subjects: [{kind: ServiceAccount, name: remora-node, namespace: remora-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-node, namespace: remora-system}
rules:
# The address book, the requests for keys and the delivered keys have one ConfigMap per node. An
# admission policy restricts each node plugin to its own entry and requests, and to the reservations
# of namespaces' budgets.
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-node, namespace: remora-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-node}
subjects: [{kind: ServiceAccount, name: remora-node, namespace: remora-system}]
