# The PostgreSQL database of docs/start/quickstart.md. Only storageClassName is specific to Remora. The
# server accepts connections only on a socket inside its container.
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
    spec:
      # The quickstart powers off the pod's node, which must not have the only API server.
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}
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
            storage: 2Gi
