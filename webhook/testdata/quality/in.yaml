# The pod stays Guaranteed: every container has limits, and its requests are equal or unset.
apiVersion: v1
kind: Pod
metadata:
  name: guaranteed
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
spec:
  initContainers:
    - name: prepare
      image: busybox
      resources: {limits: {cpu: 100m, memory: 32Mi}}
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1000m, memory: 1Gi}, requests: {cpu: 1, memory: 1024Mi}}
      volumeMounts: [{name: data, mountPath: /data}]
---
# The pod is already Burstable, because one init container has no limits.
apiVersion: v1
kind: Pod
metadata:
  name: burstable
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
spec:
  initContainers:
    - name: prepare
      image: busybox
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data}]
---
# The pod has pod-level resources, which the sidecar shares.
apiVersion: v1
kind: Pod
metadata:
  name: whole
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
spec:
  resources: {limits: {cpu: 1, memory: 1Gi}}
  containers:
    - name: app
      image: app
      volumeMounts: [{name: data, mountPath: /data}]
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
spec:
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data}]
