# Generated from manifests/chart/templates/rbac-webhook.yaml by go generate; change that file.
# Permissions of the webhook: it reads objects and records events. It cannot read Secrets or change
# any other object.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-webhook, namespace: remora-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-webhook}
rules:
# VolumeClasses limit what a pod may request. Volumes record which nodes hold the pod's data.
- {apiGroups: [remora.dev], resources: [volumeclasses, volumes], verbs: [get, list, watch]}
# To find out whether Remora serves a pod's claims, and to read the size of a claim that a volume
# replaces.
- {apiGroups: [""], resources: [persistentvolumeclaims, persistentvolumes], verbs: [get]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list]}
# To keep a VolumeClass whose bucket holds a Snapshot or a VolumeSnapshot.
- {apiGroups: [remora.dev], resources: [snapshots], verbs: [list]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [list]}
- {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotcontents], verbs: [list]}
# To add no affinity to a node on which the pod cannot run.
- {apiGroups: [""], resources: [nodes], verbs: [get]}
# To predict which of a workload's numbered volumes will be free for a new pod.
- {apiGroups: [""], resources: [pods], verbs: [get]}
- {apiGroups: [""], resources: [replicationcontrollers], verbs: [get]}
- {apiGroups: [apps], resources: [replicasets, deployments], verbs: [get]}
- {apiGroups: [batch], resources: [jobs], verbs: [get]}
# To read the pod count of any other workload type (Argo Rollouts, Kruise, DeploymentConfig). The
# scale subresource exposes little else.
- {apiGroups: ["*"], resources: ["*/scale"], verbs: [get]}
# To record that a pod was injected, or why it was skipped.
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-webhook}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-webhook}
subjects: [{kind: ServiceAccount, name: remora-webhook, namespace: remora-system}]
