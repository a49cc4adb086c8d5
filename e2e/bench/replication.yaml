# The two volumes that `bench -against one` compares, with one and with three replicas.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: single
spec:
  replicas: 1
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bench
spec:
  serviceName: bench
  replicas: 1
  selector:
    matchLabels:
      app: bench
  template:
    metadata:
      labels:
        app: bench
      annotations:
        remora.dev/volumes: data,one
        data.remora.dev/size: 8Gi
        data.remora.dev/class: replicated
        one.remora.dev/size: 8Gi
        one.remora.dev/class: single
    spec:
      containers:
        - name: bench
          image: bench
          volumeMounts:
            - name: data
              mountPath: /data
            - name: one
              mountPath: /one
