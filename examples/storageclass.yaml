# A StatefulSet that uses Remora through a claim (docs/use/persistent-volume-claims.md). Its namespace needs the
# label remora.dev/injection=enabled. Only storageClassName is specific to Remora.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: notes
spec:
  serviceName: notes
  selector:
    matchLabels:
      app: notes
  template:
    metadata:
      labels:
        app: notes
    spec:
      containers:
        - name: app
          image: busybox:1.37
          command: [sh, -c, "while date >> /data/log; do sleep 10; done"]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        storageClassName: remora
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
