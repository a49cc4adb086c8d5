# Remora volumes replace a StatefulSet's claim templates and inherit their sizes.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/replaces: claim
    spec:
      containers:
      - name: postgres
        image: postgres:15
        volumeMounts:
        - {name: data, mountPath: /var/lib/postgresql/data}
        - {name: backup, mountPath: /backup}
      volumes:
      - name: data # redundant, but common
        persistentVolumeClaim: {claimName: data}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Gi}}
  - metadata: {name: backup} # not replaced
    spec: {resources: {requests: {storage: 20Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wiki}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}}
---
# Remora volumes replace a claim, a hostPath and an NFS share.
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: wiki}}
  template:
    metadata:
      labels: {app: wiki}
      annotations:
        remora.dev/volumes: pages, media, cache
        pages.remora.dev/replaces: claim
        media.remora.dev/replaces: nfs
        media.remora.dev/size: 1Gi
        cache.remora.dev/replaces: hostPath
        cache.remora.dev/size: 1Gi
    spec:
      containers:
      - name: wiki
        image: wiki
        volumeMounts:
        - {name: pages, mountPath: /pages}
        - {name: media, mountPath: /media}
        - {name: cache, mountPath: /cache}
      volumes:
      - name: pages
        persistentVolumeClaim: {claimName: wiki}
      - name: media
        nfs: {server: nas, path: /media}
      - name: cache
        hostPath: {path: /var/cache/wiki}
