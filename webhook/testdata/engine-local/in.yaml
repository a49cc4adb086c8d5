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
  annotations: {remora.dev/volumes: tmp, tmp.remora.dev/class: scratch}
spec:
  hostNetwork: true
  containers:
  - {name: app, volumeMounts: [{name: tmp, mountPath: /scratch}], ports: [{containerPort: 9440}]}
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
spec:
  containers:
  - name: app
    volumeMounts: [{name: tmp, mountPath: /scratch}, {name: a, mountPath: /a}, {name: b, mountPath: /b}]
