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
        data.remora.dev/size: 10Gi
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys"],"replaced":{"data":{"persistentVolumeClaim":{"claimName":"data"}}},"claims":[{"metadata":{"name":"data"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"10Gi"}}}}]}'
    spec:
      containers:
      - name: postgres
        image: postgres:15
        volumeMounts:
        - {name: data, mountPath: /var/lib/postgresql/data}
        - {name: backup, mountPath: /backup}
      volumes:
      - name: data # redundant, but common
        emptyDir: {}
      - name: remora-disks
        emptyDir: {}
      - name: remora-run
        emptyDir: {}
      - name: remora-volumes
        emptyDir: {}
      - name: remora-keys
        emptyDir: {}
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=dev
        - --volume=name=data,size=10737418240,class=replicated,replicas=3,sealing=on,trace=every
        - --disks=/remora/disks
        - --listen=unix:/remora/run/sidecar.sock
        - --holder=unix:/remora/run/holder.sock
        - --authority=file:/remora/volumes
        - --keys=file:/remora/keys
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
        restartPolicy: Always
        volumeMounts:
        - name: remora-disks
          mountPath: /remora/disks
        - name: remora-run
          mountPath: /remora/run
        - name: remora-volumes
          mountPath: /remora/volumes
        - name: remora-keys
          mountPath: /remora/keys
  volumeClaimTemplates:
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
        pages.remora.dev/size: 3Gi
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["pages","media","cache"],"added":["remora-disks","remora-run","remora-volumes","remora-keys"],"replaced":{"cache":{"hostPath":{"path":"/var/cache/wiki"}},"media":{"nfs":{"server":"nas","path":"/media"}},"pages":{"persistentVolumeClaim":{"claimName":"wiki"}}}}'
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
        emptyDir: {}
      - name: media
        emptyDir: {}
      - name: cache
        emptyDir: {}
      - name: remora-disks
        emptyDir: {}
      - name: remora-run
        emptyDir: {}
      - name: remora-volumes
        emptyDir: {}
      - name: remora-keys
        emptyDir: {}
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=dev
        - --volume=name=pages,size=3221225472,class=replicated,replicas=3,sealing=on,trace=every
        - --volume=name=media,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
        - --volume=name=cache,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
        - --disks=/remora/disks
        - --listen=unix:/remora/run/sidecar.sock
        - --holder=unix:/remora/run/holder.sock
        - --authority=file:/remora/volumes
        - --keys=file:/remora/keys
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
        restartPolicy: Always
        volumeMounts:
        - name: remora-disks
          mountPath: /remora/disks
        - name: remora-run
          mountPath: /remora/run
        - name: remora-volumes
          mountPath: /remora/volumes
        - name: remora-keys
          mountPath: /remora/keys
