# With hostNetwork the sidecar listens on no port, so another container may use the sidecar's usual port.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: probe}
spec:
  selector: {matchLabels: {app: probe}}
  template:
    metadata:
      labels: {app: probe}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      containers:
      - name: probe
        image: probe
        ports: [{containerPort: 9440}]
        volumeMounts: [{name: data, mountPath: /data}]
