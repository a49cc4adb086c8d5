# Opted out after an injection in node mode. Before the injection, cache was an emptyDir and data did not exist.
apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/inject: "false"
    remora.dev/volumes: cache,data
spec:
  containers:
  - {name: app, volumeMounts: [{name: cache, mountPath: /cache}, {name: data, mountPath: /data}]}
  volumes:
  - {name: cache, emptyDir: {}}
