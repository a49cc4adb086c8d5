# In every mode, a pod may not declare its own volumes of Remora's CSI driver.
apiVersion: v1
kind: Pod
metadata: {name: own-csi, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
spec:
  containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}, {name: theirs, mountPath: /theirs}]}]
  volumes:
  - {name: theirs, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}
---
apiVersion: v1
kind: Pod
metadata: {name: own-disks, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
spec:
  containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}, {name: remora-disks, mountPath: /disks}]}]
  volumes:
  - {name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}
---
# A forged status annotation that lists a user's volume, in a pod without a sidecar.
apiVersion: v1
kind: Pod
metadata:
  name: forged
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":[],"volumes":["data","theirs"],"added":["theirs"]}'
spec:
  containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes:
  - {name: theirs, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}
---
apiVersion: v1
kind: Pod
metadata: {name: host, annotations: {remora.dev/port: "9440", remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
spec:
  containers: [{name: app, ports: [{containerPort: 9440}, {containerPort: 9440, protocol: UDP}], volumeMounts: [{name: data, mountPath: /data}]}]
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: odd}
spec:
  engine: local
  sealing: "on"
  trace: {default: every}
  sidecar: {resources: {requests: {memory: 1Gi, disk: 1}, limits: {memory: 64Mi, cpu: none}, claims: []}}
