# A CloudNativePG cluster with its data and its WAL on Remora (docs/use/persistent-volume-claims.md). Install the
# operator first, and label the namespace remora.dev/injection=enabled.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: shop
spec:
  # Remora keeps three replicas, and moves the instance if its node is lost. Add instances for read
  # replicas, or for upgrades of PostgreSQL without downtime.
  instances: 1
  # With one instance, the operator's PodDisruptionBudget would block every drain.
  enablePDB: false
  storage:
    storageClass: remora
    size: 2Gi
  walStorage:
    storageClass: remora
    size: 2Gi
