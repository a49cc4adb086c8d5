# A pod that gets a claim as the block device /dev/data. See docs/use/raw-devices.md.
# First run: kubectl remora class allow-block replicated NAMESPACE
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raw
spec:
  selector:
    matchLabels: {app: raw}
  template:
    metadata:
      labels: {app: raw}
    spec:
      containers:
      - name: app
        image: busybox
        command: [sh, -c, 'blockdev --getsize64 /dev/data; trap exit TERM; sleep infinity & wait']
        volumeDevices:
        - {name: data, devicePath: /dev/data}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      storageClassName: remora
      volumeMode: Block
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
