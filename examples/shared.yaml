# Three pods on any nodes write to one volume (docs/use/shared-volumes.md).
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: media}
spec:
  storageClassName: remora-shared
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 20Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: busybox
        command: [sh, -c, 'while echo "$HOSTNAME $(date)" >>/media/visits.log; do sleep 5; done']
        volumeMounts: [{name: media, mountPath: /media}]
      volumes:
      - name: media
        persistentVolumeClaim: {claimName: media}
