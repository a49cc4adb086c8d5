# Opted out after an injection in node mode. Before the injection, cache was an emptyDir and data did not exist.
apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/inject: "false"
    remora.dev/volumes: cache,data
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["cache","data"],"added":["remora-disks","data"]}'
spec:
  initContainers:
  - {name: remora, image: remora-storage/remora:0.3.0, restartPolicy: Always}
  containers:
  - {name: app, volumeMounts: [{name: cache, mountPath: /cache}, {name: data, mountPath: /data}]}
  volumes:
  - {name: cache, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: cache}}}
  - {name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}
  - {name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}
