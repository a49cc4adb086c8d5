# Unusual spellings of mount paths that Kubernetes accepts.
apiVersion: v1
kind: Pod
metadata:
  name: pihole
  annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: data, mountPath: /data/}
    - {name: data, mountPath: /etc/pihole, subPath: pihole}
    - {name: data, mountPath: /etc/letsencrypt/, subPath: certificates}
    - {name: data, mountPath: "/srv//www", subPath: www}
    - {name: data, mountPath: var/log/pihole, subPath: log}
