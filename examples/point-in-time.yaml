# A volume whose log is shipped to the bucket, so that it can be restored to any point in time.
# See docs/backup/snapshots.md.
#     make dev F=examples/point-in-time.yaml
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: orders}
spec:
  replicas: 3
  ship: 5s
  shipKeep: 24h
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: orders}
spec:
  replicas: 1
  serviceName: orders
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 10Gi
        data.remora.dev/class: orders
    spec:
      containers:
      - name: orders
        image: busybox
        command: [sleep, infinity]
        volumeMounts:
        - {name: data, mountPath: /data}
