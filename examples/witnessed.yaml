# A database with two replicas of its volume and a witness, on three nodes. See docs/operate/replication.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  replicas: 1
  selector:
    matchLabels:
      app: db
  template:
    metadata:
      labels:
        app: db
      annotations:
        remora.dev/volumes: data # the pod's volumes that Remora provides
        data.remora.dev/size: 2Gi
        data.remora.dev/class: witnessed
    spec:
      containers:
        - name: postgres
          image: postgres:15
          env:
            # The image's documentation recommends a subdirectory of the mount.
            - name: PGDATA
              value: /var/lib/postgresql/data/pgdata
            - name: POSTGRES_HOST_AUTH_METHOD
              value: trust # insecure; for testing only
          ports:
            - name: postgres
              containerPort: 5432
          volumeMounts:
            - name: data
              mountPath: /var/lib/postgresql/data
