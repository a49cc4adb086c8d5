# A VolumeClass holds the administrator's settings for volumes and the bounds for user settings. Every field of spec
# is optional. See docs/use/volume-classes.md for the fields.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: small
spec:
  replicas: 1
  durability: fsync
  sealing: "off"
  minSize: 64Mi
  maxSize: 10Gi
  defaultSize: 1Gi
  trace:
    default: slow
    allowed: [every, slow, ratio]
---
# A pod that uses the class with its default size.
apiVersion: v1
kind: Pod
metadata:
  name: notes
  annotations:
    remora.dev/volumes: notes
    notes.remora.dev/class: small
    notes.remora.dev/trace: ratio:0.01
spec:
  containers:
    - name: sqlite
      image: keinos/sqlite3:3.45.2
      command: ["sleep", "infinity"]
      volumeMounts:
        - name: notes
          mountPath: /notes
