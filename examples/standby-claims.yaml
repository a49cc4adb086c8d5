# Standbys for the claims of a database in another cluster. Apply this in a namespace of the same name,
# before the workload. See docs/backup/standby.md. Both clusters need these classes, with your bucket:
#
#   apiVersion: remora.dev/v1alpha1
#   kind: VolumeClass
#   metadata: {name: mirrored}
#   spec:
#     replicas: 3
#     ship: 5s
#     standby: {warm: true}
#     bucket: {url: "https://HOST/BUCKET", secret: bucket, recoveryKey: remora-public-...}
#   ---
#   apiVersion: storage.k8s.io/v1
#   kind: StorageClass
#   metadata: {name: mirrored}
#   provisioner: csi.remora.dev
#   volumeBindingMode: WaitForFirstConsumer
#   allowVolumeExpansion: true
#   parameters: {class: mirrored}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: db-data
  labels: {app: db}
  annotations: {remora.dev/standby-of: db-data}
spec:
  storageClassName: mirrored
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 16Gi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: db-wal
  labels: {app: db}
  annotations: {remora.dev/standby-of: db-wal}
spec:
  storageClassName: mirrored
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 4Gi}}
