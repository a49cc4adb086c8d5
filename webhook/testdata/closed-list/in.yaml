# A pod may set only a fixed list of annotations. None gives access to the node, another tenant or extra privileges.
apiVersion: v1
kind: Pod
metadata:
  name: curious
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/image: evil/remora
    remora.dev/privileged: "true"
    remora.dev/mode: privileged
    remora.dev/env: LD_PRELOAD=/x
    remora.dev/otlp-endpoint: http://me
    data.remora.dev/hostPath: /etc
    data.remora.dev/namespace: other
    data.remora.dev/owner: db-0
    data.remora.dev/uid: 5a9b
    data.remora.dev/peers: 10.0.0.1
    data.remora.dev/key: AAAA
    data.remora.dev/mode: privileged
    data.remora.dev/replicas: "9"
    other/data.remora.dev: x
    remora.dev.evil.example/volumes: passes, for it is not ours
spec:
  containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}]}]
