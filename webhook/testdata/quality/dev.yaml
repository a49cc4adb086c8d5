# The pod stays Guaranteed: every container has limits, and its requests are equal or unset.
apiVersion: v1
kind: Pod
metadata:
  name: guaranteed
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
spec:
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=dev
        - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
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
        - name: remora-run
          mountPath: /remora/run
        - name: remora-volumes
          mountPath: /remora/volumes
        - name: remora-keys
          mountPath: /remora/keys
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
      emptyDir: {}
    - name: remora-run
      emptyDir: {}
    - name: remora-volumes
      emptyDir: {}
    - name: remora-keys
      emptyDir: {}
    - name: data
      emptyDir: {}
---
# The pod is already Burstable, because one init container has no limits.
apiVersion: v1
kind: Pod
metadata:
  name: burstable
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
spec:
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=dev
        - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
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
    - name: prepare
      image: busybox
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: remora-disks
      emptyDir: {}
    - name: remora-run
      emptyDir: {}
    - name: remora-volumes
      emptyDir: {}
    - name: remora-keys
      emptyDir: {}
    - name: data
      emptyDir: {}
---
# The pod has pod-level resources, which the sidecar shares.
apiVersion: v1
kind: Pod
metadata:
  name: whole
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
spec:
  resources: {limits: {cpu: 1, memory: 1Gi}}
  containers:
    - name: app
      image: app
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: remora-disks
      emptyDir: {}
    - name: remora-run
      emptyDir: {}
    - name: remora-volumes
      emptyDir: {}
    - name: remora-keys
      emptyDir: {}
    - name: data
      emptyDir: {}
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=dev
        - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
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
      resources: {}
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
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
spec:
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: remora-disks
      emptyDir: {}
    - name: remora-run
      emptyDir: {}
    - name: remora-volumes
      emptyDir: {}
    - name: remora-keys
      emptyDir: {}
    - name: data
      emptyDir: {}
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=dev
        - --volume=name=data,size=1073741824,class=tuned,replicas=3,sealing=on,trace=every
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
        - name: remora-run
          mountPath: /remora/run
        - name: remora-volumes
          mountPath: /remora/volumes
        - name: remora-keys
          mountPath: /remora/keys
