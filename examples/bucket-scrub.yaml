# A volume whose packs in the bucket are verified every week, at up to 32 MiB/s.
# In a cluster, add spec.bucket to the class; see docs/backup/verify-and-repair.md#the-bucket-scrub.
#     make dev F=examples/bucket-scrub.yaml
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: verified}
spec:
  replicas: 3
  bucketScrub: {every: 168h, rate: 32Mi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: verified}
spec:
  replicas: 1
  serviceName: verified
  selector:
    matchLabels: {app: verified}
  template:
    metadata:
      labels: {app: verified}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 10Gi
        data.remora.dev/class: verified
    spec:
      containers:
      - name: verified
        image: busybox
        command: [sleep, infinity]
        volumeMounts:
        - {name: data, mountPath: /data}
