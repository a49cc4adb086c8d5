apiVersion: v1
kind: Pod
metadata: {name: p, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 2000}
  containers:
  - name: app
    image: app:1
    volumeMounts: [{name: data, mountPath: /data}]
  volumes:
  - name: remora-disks
    emptyDir: {}
  - name: remora-run
    emptyDir: {}
  - name: remora-volumes
    emptyDir: {}
  - name: remora-keys
    emptyDir: {}
  - name: data
    emptyDir: {}
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=dev
    - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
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
