# Valid in dev and node mode. In privileged mode the container would not see the volume.
apiVersion: v1
kind: Pod
metadata: {name: p, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
spec:
  hostUsers: false
  containers:
  - name: app
    volumeMounts:
    - {name: data, mountPath: /data, mountPropagation: None}
    - {name: data, mountPath: /ro, readOnly: true, recursiveReadOnly: Enabled}
