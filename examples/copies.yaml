# A class for test environments. Its replicas are placed on one node pool, and its volumes are
# deleted two hours after their workload is deleted.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: preview
spec:
  replicas: 3
  nodeSelector:
    example.com/pool: storage
  reclaim: Delete
  keepFor: 2h
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: queue
spec:
  serviceName: queue
  selector:
    matchLabels:
      app: queue
  template:
    metadata:
      labels:
        app: queue
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
        data.remora.dev/class: preview
    spec:
      containers:
        - name: redis
          image: redis:7
          args: [--appendonly, "yes", --appendfsync, always]
          volumeMounts:
            - name: data
              mountPath: /data
