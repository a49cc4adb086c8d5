# Autoscaler annotations that the author set are kept, and missing ones are added.
apiVersion: v1
kind: Pod
metadata:
  name: said
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
spec:
  containers:
    - name: app
      image: app
      volumeMounts: [{name: data, mountPath: /data}]
---
# A previously injected pod that has since opted out. The injected Karpenter annotation is removed, and the author's is kept.
apiVersion: v1
kind: Pod
metadata:
  name: undone
  annotations:
    remora.dev/inject: "false"
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["karpenter.sh/do-not-disrupt"]}'
spec:
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      restartPolicy: Always
  containers:
    - name: app
      image: app
