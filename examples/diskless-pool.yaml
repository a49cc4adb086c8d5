# Three storage nodes hold the replicas, and pods on any other node get remote mounts
# (docs/use/shared-volumes.md#remote-mounts). Label the storage nodes first:
#   kubectl label nodes NODE1 NODE2 NODE3 example.com/pool=storage
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: anywhere}
spec:
  replicas: 3
  locality: preferred
  remoteWrites: pipelined # only fsync waits for a quorum, as on a local mount
  nodeSelector: {example.com/pool: storage}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata:
      labels: {app: worker}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/class: anywhere
        data.remora.dev/size: 20Gi
    spec:
      containers:
      - name: worker
        image: busybox
        command: [sh, -c, 'while date >>/data/log; do sleep 5; done']
        volumeMounts: [{name: data, mountPath: /data}]
      volumes:
      - {name: data, emptyDir: {}}
