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
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["a","b","c"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","a","b","c"]}'
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: a, mountPath: /a}
    - {name: b, mountPath: /b}
    - {name: c, mountPath: /c}
  volumes:
  - name: remora-disks
    emptyDir: {}
  - name: remora-run
    emptyDir: {}
  - name: remora-volumes
    emptyDir: {}
  - name: remora-keys
    emptyDir: {}
  - name: a
    emptyDir: {}
  - name: b
    emptyDir: {}
  - name: c
    emptyDir: {}
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=dev
    - --volume=name=a,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
    - --volume=name=b,size=2147483648,class=five,replicas=5,sealing=off,trace=every
    - --volume=name=c,size=3221225472,class=one,replicas=1,sealing=on,trace=every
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
