# The three-replica volume whose node `bench failover` fails.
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
        remora.dev/volumes: data
        data.remora.dev/size: 20Gi
        data.remora.dev/class: replicated
    spec:
      containers:
        - name: bench
          image: bench
          volumeMounts:
            - name: data
              mountPath: /data
