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
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["notes"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","notes"]}'
spec:
  containers:
    - name: sqlite
      image: keinos/sqlite3:3.45.2
      command: ["sleep", "infinity"]
      volumeMounts:
        - name: notes
          mountPath: /notes
  volumes:
    - name: remora-disks
      emptyDir: {}
    - name: remora-run
      emptyDir: {}
    - name: remora-volumes
      emptyDir: {}
    - name: remora-keys
      emptyDir: {}
    - name: notes
      emptyDir: {}
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=dev
        - --volume=name=notes,size=1073741824,class=small,replicas=1,sealing=off,trace=ratio:0.01
        - --disks=/remora/disks
        - --listen=unix:/remora/run/sidecar.sock
        - --holder=unix:/remora/run/holder.sock
        - --authority=file:/remora/volumes
        - --keys=file:/remora/keys
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: REMORA_TRACE_POLICY
          value: '{"notes":{"default":"slow","allowed":["every","slow","ratio"]}}'
      resources:
        requests:
          cpu: 50m
          memory: 64Mi
      restartPolicy: Always
      volumeMounts:
        - name: remora-disks
          mountPath: /remora/disks
        - name: remora-run
          mountPath: /remora/run
        - name: remora-volumes
          mountPath: /remora/volumes
        - name: remora-keys
          mountPath: /remora/keys
