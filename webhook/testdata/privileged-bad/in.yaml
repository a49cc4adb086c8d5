# A variable with the injector's reserved name, and a hostPath that looks like an injected volume.
apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations: {remora.dev/volumes: "data, host", data.remora.dev/size: 1Gi, host.remora.dev/size: 1Gi}
spec:
  containers:
  - name: app
    env:
    - {name: REMORA_POD_UID, value: ../../other}
    volumeMounts:
    - {name: data, mountPath: /data}
    - {name: host, mountPath: /host}
  volumes:
  - name: host
    hostPath: {path: /etc/.mounts/pods}
