# A namespace with budgets, and a class with I/O limits that only this namespace may use.
# docs/operate/tenants.md describes the settings.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels:
    remora.dev/injection: enabled
  annotations:
    remora.dev/budget: 100Gi
    remora.dev/bucket-budget: 500Gi
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: metered
spec:
  replicas: 3
  namespaces: [shop]
  limits:
    iops: 3000
    bandwidth: 125Mi
---
apiVersion: v1
kind: Pod
metadata:
  name: orders
  namespace: shop
  annotations:
    remora.dev/volumes: data
    data.remora.dev/class: metered
    data.remora.dev/size: 20Gi
spec:
  containers:
    - name: sqlite
      image: keinos/sqlite3:3.45.2
      command: ["sleep", "infinity"]
      volumeMounts:
        - name: data
          mountPath: /data
