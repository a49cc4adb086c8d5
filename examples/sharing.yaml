# Pods on one node write to the claim uploads. The claim published shows pods on any node the files
# that uploads had when the first of those pods was scheduled (docs/use/persistent-volume-claims.md#same-node-claims). That needs a bucket
# in the VolumeClass named default.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora-one-node}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
parameters: {sharing: node}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads}
spec:
  storageClassName: remora-one-node
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 20Gi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: published}
spec:
  storageClassName: remora
  accessModes: [ReadOnlyMany]
  dataSource: {kind: PersistentVolumeClaim, name: uploads}
  resources: {requests: {storage: 20Gi}}
