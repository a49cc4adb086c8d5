# A Deployment that appends to a file on an annotated volume, and syncs it, once a second.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: notes
spec:
  selector:
    matchLabels: {app: notes}
  template:
    metadata:
      labels: {app: notes}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
    spec:
      terminationGracePeriodSeconds: 5
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: busybox
          command: [sh, -c, "while date >>/data/log; do sync /data/log; sleep 1; done"]
          volumeMounts: [{name: data, mountPath: /data}]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
