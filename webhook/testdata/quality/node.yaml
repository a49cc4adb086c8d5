# The pod stays Guaranteed: every container has limits, and its requests are equal or unset.
apiVersion: v1
kind: Pod
metadata:
  name: guaranteed
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    config.linkerd.io/skip-outbound-ports: "9442"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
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
        limits:
          cpu: 500m
          memory: 256Mi
        requests:
          cpu: 500m
          memory: 256Mi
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
    - name: prepare
      image: busybox
      resources: {limits: {cpu: 100m, memory: 32Mi}}
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1000m, memory: 1Gi}, requests: {cpu: 1, memory: 1024Mi}}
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
---
# The pod is already Burstable, because one init container has no limits.
apiVersion: v1
kind: Pod
metadata:
  name: burstable
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    config.linkerd.io/skip-outbound-ports: "9442"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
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
    - name: prepare
      image: busybox
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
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
---
# The pod has pod-level resources, which the sidecar shares.
apiVersion: v1
kind: Pod
metadata:
  name: whole
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    config.linkerd.io/skip-outbound-ports: "9442"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  resources: {limits: {cpu: 1, memory: 1Gi}}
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
      resources: {}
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
# The class sets the resources within the pod's QoS class, so its memory limit also becomes the request.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: tuned
spec:
  defaultSize: 1Gi
  sidecar:
    resources: {requests: {cpu: 2, memory: 128Mi}, limits: {memory: 512Mi}}
---
apiVersion: v1
kind: Pod
metadata:
  name: tuned
  annotations:
    remora.dev/volumes: data
    data.remora.dev/class: tuned
    config.linkerd.io/skip-outbound-ports: "9442"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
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
        - --volume=name=data,size=1073741824,class=tuned,replicas=3,sealing=on,trace=every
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
          cpu: "2"
          memory: 512Mi
        requests:
          cpu: "2"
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
