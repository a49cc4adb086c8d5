# Generated from manifests/chart/templates/rbac-controller.yaml by go generate; change that file.
# Permissions of the controller. policies-copies.yaml and policies-accounts.yaml add the restrictions
# that RBAC cannot express: which pods, Secrets and PersistentVolumes the controller may write, and which
# namespace it may create.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
---
# The guard pods run on every storage node, so their account has no permissions.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-guard, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-controller, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [remora.dev], resources: [volumes], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [remora.dev], resources: [volumeclasses], verbs: [list, watch]}
- {apiGroups: [remora.dev], resources: [snapshots], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [remora.dev], resources: [snapshotschedules], verbs: [list, watch]}
- {apiGroups: [remora.dev], resources: [snapshots/status, snapshotschedules/status, volumeclasses/status], verbs: [update]}
- {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [list, watch]}
# To provision, expand and reclaim the volumes of claims.
- {apiGroups: [""], resources: [persistentvolumeclaims, namespaces], verbs: [list, watch]}
- {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [update]}
- {apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch, create, update, delete]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses, volumeattributesclasses], verbs: [list, watch]}
# To take, restore and delete VolumeSnapshots and VolumeGroupSnapshots.
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotclasses], verbs: [get]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list, watch, update]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents/status], verbs: [update]}
- {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotclasses], verbs: [get]}
- {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotcontents], verbs: [get, list, watch, update]}
- {apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotcontents/status], verbs: [update]}
# To authorize the clients that scrape the metrics of tenants.
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
# To fail pods over and to update sidecar images.
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, patch, delete]}
# To mark a failed-over pod as Failed, which a Job with a failure policy waits for.
- {apiGroups: [""], resources: [pods/status], verbs: [patch]}
# To record events, and to explain to tenants why their pods and workloads wait.
- {apiGroups: [""], resources: [events], verbs: [list, watch, create]}
- {apiGroups: [remora.dev], resources: [storagereports], verbs: [list, watch, create, delete]}
- {apiGroups: [remora.dev], resources: [storagereports/status], verbs: [update]}
- {apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [list, watch]}
- {apiGroups: [apps], resources: [statefulsets, replicasets, daemonsets], verbs: [list]}
- {apiGroups: [batch], resources: [jobs], verbs: [list]}
# To find the volumes that a pod may use, and grant them to its node.
- {apiGroups: [apps], resources: [replicasets], verbs: [get]}
- {apiGroups: [""], resources: [replicationcontrollers], verbs: [get]}
- {apiGroups: ["*"], resources: ["*/scale"], verbs: [get]}
# To detect that a volume's workload was deleted, or that Remora is being uninstalled.
- {apiGroups: [apps], resources: [statefulsets, deployments, daemonsets], verbs: [get]}
- {apiGroups: [batch], resources: [jobs, cronjobs], verbs: [get]}
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], resourceNames: [volumes.remora.dev], verbs: [get]}
# The controller creates the namespace remora-keys. It is not part of any manifest, so that it
# survives an uninstall.
- {apiGroups: [""], resources: [namespaces], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [remora-keys-reader, remora-keys-writer, remora-tombstones-reader], verbs: [bind]}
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
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch, create, update, delete]}
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [""], resources: [pods], verbs: [create]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch, create, update]}
- {apiGroups: [storage.k8s.io], resources: [csistoragecapacities], verbs: [list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-controller}
subjects: [{kind: ServiceAccount, name: remora-controller, namespace: remora-system}]
---
# Bound to the webhook in the namespace remora-keys, to keep the classes of deleted volumes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-tombstones-reader, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [list]}
---
# These two roles are bound only in the namespace remora-keys: the reader role to the node plugin,
# and the writer role to the controller.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-keys-reader, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-keys-writer, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [secrets, configmaps], verbs: [get, list, watch, create, update, delete]}
