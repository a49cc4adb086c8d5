# Standbys for the claims of a database in another cluster. Apply this in a namespace of the same name,
# before the workload. See docs/standby.md.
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
