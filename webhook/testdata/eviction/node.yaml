# Autoscaler annotations that the author set are kept, and missing ones are added.
apiVersion: v1
kind: Pod
metadata:
  name: said
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    config.linkerd.io/skip-outbound-ports: "9442"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  containers:
    - name: app
      image: app
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: remora-disks
      csi:
        driver: remora.dev
        volumeAttributes:
          kind: disks
    - name: data
      csi:
        driver: remora.dev
        volumeAttributes:
          kind: mount
          volume: data
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=node
        - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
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
---
# A previously injected pod that has since opted out. The injected Karpenter annotation is removed, and the author's is kept.
apiVersion: v1
kind: Pod
metadata:
  name: undone
  annotations:
    remora.dev/inject: "false"
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
spec:
  containers:
    - name: app
      image: app
