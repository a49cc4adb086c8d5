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
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: a, mountPath: /a}
    - {name: b, mountPath: /b}
    - {name: c, mountPath: /c}
