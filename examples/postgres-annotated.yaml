# The database of postgres.yaml, with annotations instead of a claim (docs/start/quickstart.md). Pod
# annotated-0 gets the Volume data-annotated-0.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: annotated
spec:
  serviceName: annotated
  replicas: 1
  selector:
    matchLabels:
      app: annotated
  template:
    metadata:
      labels:
        app: annotated
      annotations:
        kubectl.kubernetes.io/default-container: postgres
        remora.dev/volumes: data
        data.remora.dev/size: 2Gi
    spec:
      securityContext:
        runAsUser: 999
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: postgres:15
          command:
            - sh
            - -ec
            - |
              [ -e "$PGDATA/PG_VERSION" ] || initdb -U postgres -A trust --no-locale -E UTF8
              exec postgres -k /tmp -c listen_addresses=
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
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
