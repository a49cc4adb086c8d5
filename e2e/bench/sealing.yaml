# The two volumes that `make bench` compares to show the cost of encryption.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: unsealed
spec:
  replicas: 1
  sealing: "off"
---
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
        remora.dev/volumes: data,open
        data.remora.dev/size: 8Gi
        data.remora.dev/class: single
        open.remora.dev/size: 8Gi
        open.remora.dev/class: unsealed
    spec:
      containers:
        - name: bench
          image: bench
          volumeMounts:
            - name: data
              mountPath: /data
            - name: open
              mountPath: /open
