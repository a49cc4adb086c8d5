# A VolumeSnapshot, a restore and a clone of the claim data-db-0 (docs/backup/restore-and-clone.md#restore-or-clone). The first two need
# a bucket in the VolumeClass named default.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: monday}
spec:
  source: {persistentVolumeClaimName: data-db-0}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored}
spec:
  storageClassName: remora
  accessModes: [ReadWriteOnce]
  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: monday}
  resources: {requests: {storage: 20Gi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: cloned}
spec:
  storageClassName: remora
  accessModes: [ReadWriteOnce]
  dataSource: {kind: PersistentVolumeClaim, name: data-db-0}
  resources: {requests: {storage: 20Gi}}
