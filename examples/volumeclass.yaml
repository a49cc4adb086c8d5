# A VolumeClass holds the administrator's settings for volumes and the limits for users' choices.
# Every field of spec is optional. docs/use/volume-classes.md describes the fields.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: small
spec:
  replicas: 1
  durability: fsync # or write, for applications that do not call fsync
  restore: lazy # or full, which makes a pod wait until its restored volume is downloaded
  locality: required # or preferred, to let pods run on nodes without a replica
  directIO: concurrent # or serial, with which a signal can end an O_DIRECT read
  peerReads: inZone # or whenBusy, to relieve a saturated disk from other zones too; or whenSlow
  sealing: "off"
  minSize: 64Mi
  maxSize: 10Gi
  defaultSize: 1Gi
  trace:
    default: slow
    allowed: [every, slow, ratio]
---
# A pod that uses the class, with the class's default size.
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
