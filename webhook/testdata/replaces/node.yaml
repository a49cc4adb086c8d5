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
        config.linkerd.io/skip-outbound-ports: "9442"
        data.remora.dev/size: 10Gi
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks"],"replaced":{"data":{"persistentVolumeClaim":{"claimName":"data"}}},"claims":[{"metadata":{"name":"data"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"10Gi"}}}}],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
    spec:
      containers:
      - name: postgres
        image: postgres:15
        volumeMounts:
        - {name: data, mountPath: /var/lib/postgresql/data}
        - {name: backup, mountPath: /backup}
      volumes:
      - name: data # redundant, but common
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: mount
            volume: data
      - name: remora-disks
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: disks
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=node
        - --volume=name=data,size=10737418240,class=replicated,replicas=3,sealing=on,trace=every
        - --disks=/remora/disks
        - --holder=unix:/remora/disks/run/node.sock
        - --authority=unix:/remora/disks/run/node.sock
        - --keys=unix:/remora/disks/run/node.sock
        - --listen=:9440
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
        readinessProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 30
          failureThreshold: 1
        lifecycle:
          postStart:
            exec:
              command:
              - /bin/remora-init
              - ready
              - "9440"
        securityContext:
          capabilities:
            drop:
            - ALL
          privileged: false
          runAsUser: 65534
          runAsGroup: 65534
          runAsNonRoot: true
          readOnlyRootFilesystem: true
          allowPrivilegeEscalation: false
          seccompProfile:
            type: RuntimeDefault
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
        config.linkerd.io/skip-outbound-ports: "9442"
        pages.remora.dev/size: 3Gi
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["pages","media","cache"],"added":["remora-disks"],"replaced":{"cache":{"hostPath":{"path":"/var/cache/wiki"}},"media":{"nfs":{"server":"nas","path":"/media"}},"pages":{"persistentVolumeClaim":{"claimName":"wiki"}}},"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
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
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: mount
            volume: pages
      - name: media
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: mount
            volume: media
      - name: cache
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: mount
            volume: cache
      - name: remora-disks
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: disks
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=node
        - --volume=name=pages,size=3221225472,class=replicated,replicas=3,sealing=on,trace=every
        - --volume=name=media,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
        - --volume=name=cache,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
        - --disks=/remora/disks
        - --holder=unix:/remora/disks/run/node.sock
        - --authority=unix:/remora/disks/run/node.sock
        - --keys=unix:/remora/disks/run/node.sock
        - --listen=:9440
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
        readinessProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 30
          failureThreshold: 1
        lifecycle:
          postStart:
            exec:
              command:
              - /bin/remora-init
              - ready
              - "9440"
        securityContext:
          capabilities:
            drop:
            - ALL
          privileged: false
          runAsUser: 65534
          runAsGroup: 65534
          runAsNonRoot: true
          readOnlyRootFilesystem: true
          allowPrivilegeEscalation: false
          seccompProfile:
            type: RuntimeDefault
