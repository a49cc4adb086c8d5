# A class whose two replicas are on worker nodes, and whose witness is on a control plane node. See
# docs/operate/placement.md.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: two-workers
spec:
  replicas: 2
  witness: true
  witnessNodeSelector:
    node-role.kubernetes.io/control-plane: ""
---
apiVersion: v1
kind: Pod
metadata:
  name: queue
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    data.remora.dev/class: two-workers
spec:
  containers:
    - name: redis
      image: redis:7
      args: [--appendonly, "yes", --appendfsync, always]
      volumeMounts:
        - name: data
          mountPath: /data
