# A 10 GiB volume whose replicas each keep 64 MiB on local disk. The rest is evicted to the bucket.
# In a cluster, add spec.bucket to the class; see docs/backup/cold-data.md.
#     make dev F=examples/cold-data.yaml
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: archive}
spec:
  replicas: 3
  evictAbove: 64Mi
  evictAfter: 24h # data that nobody uses for a day is evicted even below that size
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: archive}
spec:
  replicas: 1
  serviceName: archive
  selector:
    matchLabels: {app: archive}
  template:
    metadata:
      labels: {app: archive}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 10Gi
        data.remora.dev/class: archive
    spec:
      containers:
      - name: archive
        image: busybox
        command: [sleep, infinity]
        volumeMounts:
        - {name: data, mountPath: /data}
