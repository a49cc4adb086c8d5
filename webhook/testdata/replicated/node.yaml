# Classes with several replicas: the built-in class and a custom class.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: five}
spec: {replicas: 5, sealing: "off"}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: one}
spec: {replicas: 1}
---
apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations:
    remora.dev/volumes: a, b, c
    a.remora.dev/class: replicated
    a.remora.dev/size: 1Gi
    b.remora.dev/class: five
    b.remora.dev/size: 2Gi
    c.remora.dev/class: one
    c.remora.dev/size: 3Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    config.linkerd.io/skip-outbound-ports: "9442"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["a","b","c"],"added":["remora-disks","a","b","c"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt","config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: a, mountPath: /a}
    - {name: b, mountPath: /b}
    - {name: c, mountPath: /c}
  volumes:
  - name: remora-disks
    csi:
      driver: remora.dev
      volumeAttributes:
        kind: disks
  - name: a
    csi:
      driver: remora.dev
      volumeAttributes:
        kind: mount
        volume: a
  - name: b
    csi:
      driver: remora.dev
      volumeAttributes:
        kind: mount
        volume: b
  - name: c
    csi:
      driver: remora.dev
      volumeAttributes:
        kind: mount
        volume: c
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=node
    - --volume=name=a,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
    - --volume=name=b,size=2147483648,class=five,replicas=5,sealing=off,trace=every
    - --volume=name=c,size=3221225472,class=one,replicas=1,sealing=on,trace=every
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
