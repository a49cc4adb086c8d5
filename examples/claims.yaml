# Migrates the PostgreSQL of statefulset.yaml from PersistentVolumeClaims to Remora, with its data.
# See docs/use/migrating.md.
#
# The claims are not changed, neither in volumeClaimTemplates nor on disk. The Remora volume has a
# different name, and an init container copies the claim's data into it. The copy runs once per pod,
# after the old pod has stopped and before PostgreSQL starts. An interrupted copy starts over. If the
# volume already contains other data, the init container fails without overwriting anything. It
# also fails if the claim has changed since the copy, as after a rollback.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  replicas: 3
  updateStrategy:
    rollingUpdate:
      partition: 2 # migrate only db-2 at first
  selector:
    matchLabels:
      app: db
  template:
    metadata:
      labels:
        app: db
      annotations:
        remora.dev/volumes: store
        store.remora.dev/size: 10Gi
    spec:
      initContainers:
        - name: take-along
          image: postgres:15 # use the application's image and securityContext, so the files are readable
          command:
            - sh
            - -c
            - |
              set -e
              cd /old
              state=$(find . -path ./lost+found -prune -o ! -type d -exec stat -c '%n %s %Y' {} + | LC_ALL=C sort | md5sum)
              if [ -s /new/.taken-along ] && [ "$(cat /new/.taken-along)" != "$state" ]; then
                echo "the claim has changed since it was copied: start over, or remove this container to keep the copy"
                exit 1
              fi
              [ ! -e /new/.taken-along ] || exit 0 # already copied
              set --
              for f in * .[!.]* ..?*; do
                case $f in lost+found | .taken-along | .taking-along) continue ;; esac
                [ ! -e "$f" ] && [ ! -L "$f" ] || set -- "$@" "$f"
              done
              [ $# -gt 0 ] || exit 0 # empty claim, as for a new pod
              cd /new
              for f in * .[!.]* ..?*; do
                case $f in lost+found | .taking-along) continue ;; esac
                [ -e "$f" ] || [ -L "$f" ] || continue
                [ -e .taking-along ] || { echo "$f already exists and is not from an earlier copy; nothing was overwritten"; exit 1; }
                rm -rf -- "$f" # left over from an interrupted copy
              done
              echo "$state" >.taking-along
              cd /old
              need=$(du -skc -- "$@" | tail -n 1 | cut -f 1)
              free=$(df -Pk /new | tail -n 1 | tr -s ' ' | cut -d ' ' -f 4)
              echo "$need KiB to copy, $free KiB free"
              [ "$need" -lt "$free" ] || { echo "not enough free space: increase the volume's size or the node's disk"; exit 1; }
              cp -a -- "$@" /new/
              { chown "$(stat -c %u:%g .)" /new && chmod "$(stat -c %a .)" /new; } 2>/dev/null || true # without permission, keep what fsGroup set
              sync -f /new # the marker must not be durable before the files
              mv /new/.taking-along /new/.taken-along
              sync -f /new
              echo done
          volumeMounts:
            - name: data
              mountPath: /old
              readOnly: true
            - name: store
              mountPath: /new
      containers:
        - name: postgres
          image: postgres:15
          env:
            - name: PGDATA
              value: /var/lib/postgresql/data/pgdata
            - name: POSTGRES_HOST_AUTH_METHOD
              value: trust # insecure; for testing only
          ports:
            - name: postgres
              containerPort: 5432
          volumeMounts:
            - name: store # was "data" before the migration
              mountPath: /var/lib/postgresql/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
