apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: scratch}
spec: {engine: local, defaultSize: 1Gi}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: small}
spec: {sidecar: {resources: {requests: {cpu: 20m, memory: 96Mi}, limits: {memory: 128Mi, cpu: 1}}}}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: large}
spec: {sidecar: {resources: {limits: {memory: 512Mi}}}}
---
# No sidecar is injected, because the node plugin serves all of the pod's volumes.
apiVersion: v1
kind: Pod
metadata:
  name: local-only
  annotations: {remora.dev/volumes: tmp, tmp.remora.dev/class: scratch, cluster-autoscaler.kubernetes.io/safe-to-evict: "false", karpenter.sh/do-not-disrupt: "true", remora.dev/status: '{"revision":"1","mode":"node","containers":[],"volumes":["tmp"],"added":["tmp"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'}
spec:
  hostNetwork: true
  containers:
  - {name: app, volumeMounts: [{name: tmp, mountPath: /scratch}], ports: [{containerPort: 9440}]}
  volumes:
  - name: tmp
    csi:
      driver: remora.dev
      volumeAttributes:
        class: scratch
        kind: local
        size: "1073741824"
        volume: tmp
---
# One sidecar serves a and b, with the largest requests. It has only a memory limit, because class large sets no CPU limit.
apiVersion: v1
kind: Pod
metadata:
  name: mixed
  annotations:
    remora.dev/volumes: a,tmp,b
    tmp.remora.dev/class: scratch
    a.remora.dev/class: small
    a.remora.dev/size: 1Gi
    b.remora.dev/class: large
    b.remora.dev/size: 2Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    config.linkerd.io/skip-outbound-ports: "9442"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["a","tmp","b"],"added":["remora-disks","a","tmp","b"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt","config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  containers:
  - name: app
    volumeMounts: [{name: tmp, mountPath: /scratch}, {name: a, mountPath: /a}, {name: b, mountPath: /b}]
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
  - name: tmp
    csi:
      driver: remora.dev
      volumeAttributes:
        class: scratch
        kind: local
        size: "1073741824"
        volume: tmp
  - name: b
    csi:
      driver: remora.dev
      volumeAttributes:
        kind: mount
        volume: b
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=node
    - --volume=name=a,size=1073741824,class=small,replicas=3,sealing=on,trace=every
    - --volume=name=b,size=2147483648,class=large,replicas=3,sealing=on,trace=every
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
      limits:
        memory: 512Mi
      requests:
        cpu: 20m
        memory: 512Mi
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
