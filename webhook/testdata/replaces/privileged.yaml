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
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        data.remora.dev/size: 10Gi
        karpenter.sh/do-not-disrupt: "true"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token"],"replaced":{"data":{"persistentVolumeClaim":{"claimName":"data"}}},"claims":[{"metadata":{"name":"data"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"10Gi"}}}}],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
    spec:
      containers:
      - name: postgres
        image: postgres:15
        volumeMounts:
        - {name: data, mountPath: /var/lib/postgresql/data, subPathExpr: $(REMORA_POD_UID)/data}
        - {name: backup, mountPath: /backup}
        env:
        - name: REMORA_POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
      volumes:
      - name: data # redundant, but common
        hostPath:
          path: /var/lib/remora/.mounts/pods
          type: DirectoryOrCreate
      - name: remora-disks
        hostPath:
          path: /var/lib/remora
          type: DirectoryOrCreate
      - name: remora-token
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3607
              path: token
          - configMap:
              name: kube-root-ca.crt
              items:
              - key: ca.crt
                path: ca.crt
          defaultMode: 420
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=privileged
        - --volume=name=data,size=10737418240,class=default,replicas=1,sealing=on,trace=every
        - --disks=/remora/disks
        - --root=/remora/root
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
          mountPath: /remora/root
          mountPropagation: Bidirectional
        - name: remora-token
          readOnly: true
          mountPath: /var/run/secrets/kubernetes.io/serviceaccount
        readinessProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 30
          failureThreshold: 1
        startupProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 1
          failureThreshold: 15
        securityContext:
          privileged: true
          runAsUser: 0
          runAsGroup: 0
          runAsNonRoot: false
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
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        karpenter.sh/do-not-disrupt: "true"
        pages.remora.dev/size: 3Gi
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["pages","media","cache"],"added":["remora-disks","remora-token"],"replaced":{"cache":{"hostPath":{"path":"/var/cache/wiki"}},"media":{"nfs":{"server":"nas","path":"/media"}},"pages":{"persistentVolumeClaim":{"claimName":"wiki"}}},"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
    spec:
      containers:
      - name: wiki
        image: wiki
        volumeMounts:
        - {name: pages, mountPath: /pages, subPathExpr: $(REMORA_POD_UID)/pages}
        - {name: media, mountPath: /media, subPathExpr: $(REMORA_POD_UID)/media}
        - {name: cache, mountPath: /cache, subPathExpr: $(REMORA_POD_UID)/cache}
        env:
        - name: REMORA_POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
      volumes:
      - name: pages
        hostPath:
          path: /var/lib/remora/.mounts/pods
          type: DirectoryOrCreate
      - name: media
        hostPath:
          path: /var/lib/remora/.mounts/pods
          type: DirectoryOrCreate
      - name: cache
        hostPath: {path: /var/lib/remora/.mounts/pods, type: DirectoryOrCreate}
      - name: remora-disks
        hostPath:
          path: /var/lib/remora
          type: DirectoryOrCreate
      - name: remora-token
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3607
              path: token
          - configMap:
              name: kube-root-ca.crt
              items:
              - key: ca.crt
                path: ca.crt
          defaultMode: 420
      initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
        - sidecar
        - --mode=privileged
        - --volume=name=pages,size=3221225472,class=default,replicas=1,sealing=on,trace=every
        - --volume=name=media,size=1073741824,class=default,replicas=1,sealing=on,trace=every
        - --volume=name=cache,size=1073741824,class=default,replicas=1,sealing=on,trace=every
        - --disks=/remora/disks
        - --root=/remora/root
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
          mountPath: /remora/root
          mountPropagation: Bidirectional
        - name: remora-token
          readOnly: true
          mountPath: /var/run/secrets/kubernetes.io/serviceaccount
        readinessProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 30
          failureThreshold: 1
        startupProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - "09440"
          timeoutSeconds: 30
          periodSeconds: 1
          failureThreshold: 15
        securityContext:
          privileged: true
          runAsUser: 0
          runAsGroup: 0
          runAsNonRoot: false
