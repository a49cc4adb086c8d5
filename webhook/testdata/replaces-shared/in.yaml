# The Deployment replaces a claim that a backup workload also mounts.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 40Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cloud}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: files, files.remora.dev/replaces: claim}}
    spec:
      containers: [{name: app, volumeMounts: [{name: files, mountPath: /data}]}]
      volumes:
        - {name: files, persistentVolumeClaim: {claimName: files}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: cloud-backup}
spec:
  jobTemplate:
    spec:
      template:
        spec:
          containers: [{name: app, volumeMounts: [{name: old, mountPath: /data}]}]
          volumes: [{name: old, persistentVolumeClaim: {claimName: files}}]
