# The PostgreSQL database of docs/quickstart.md. Pod pg-0 gets the Volume data-pg-0, with three
# replicas. The server accepts connections only on a socket inside its container.
#
# The image and user are those of the test cluster (`make cluster`). In any other cluster, use the
# image postgres:15 and the user 999.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pg
spec:
  serviceName: pg
  replicas: 1
  selector:
    matchLabels:
      app: pg
  template:
    metadata:
      labels:
        app: pg
      annotations:
        kubectl.kubernetes.io/default-container: postgres
        remora.dev/volumes: data
        data.remora.dev/size: 2Gi
        # data.remora.dev/from: data-pg-0@monday
    spec:
      securityContext:
        runAsUser: 1000
      containers:
        - name: postgres
          image: remora.test/postgres:1
          command:
            - sh
            - -ec
            - |
              [ -e "$PGDATA/PG_VERSION" ] || initdb -U postgres -A trust --no-locale -E UTF8
              exec postgres -k /tmp -c listen_addresses=
          env:
            - {name: PGDATA, value: /data/pg}
            - {name: PGHOST, value: /tmp}
            - {name: PGUSER, value: postgres}
          readinessProbe:
            exec:
              command: [psql, -c, SELECT 1]
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - name: data # the webhook adds the matching entry under volumes
              mountPath: /data
