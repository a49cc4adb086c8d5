apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations:
    remora.dev/volumes: data,My_Vol,,data,remora-x,logs
    data.remora.dev/size: 1Gi
    logs.remora.dev/size: 1Gi
    remora.dev/volume: x
    data.remora.dev/sise: 1Gi
    dat.remora.dev/size: 1Gi
    My_Vol.remora.dev/size: 1Gi
    data.remora.dev/class: fast
    logs.remora.dev/mode: Block
    logs.remora.dev/access: ReadWriteMany
    logs.remora.dev/trace: ratio:2
    remora.dev/inject: "maybe"
    Remora.dev/Volumes: a
    other/key: 5
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: data, mountPath: /data}
    - {name: logs, mountPath: /logs}
---
apiVersion: v1
kind: Pod
metadata: {name: empty, annotations: {remora.dev/volumes: " "}}
---
apiVersion: v1
kind: Pod
metadata: {name: only-inject, annotations: {remora.dev/inject: "true"}}
---
apiVersion: v1
kind: Pod
metadata: {name: unquoted, annotations: {remora.dev/inject: false}}
---
apiVersion: v1
kind: Pod
metadata: {name: unlisted, annotations: {data.remora.dev/size: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: blanks, annotations: {remora.dev/volumes: data cache}}
spec: {containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}, {name: cache, mountPath: /cache}]}]}
