apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
spec:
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
  - name: prepare
    image: busybox
    volumeMounts:
    - name: data
      mountPath: /data
  containers:
  - name: app
    image: busybox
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
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: no-strategy
  namespace: team
spec:
  replicas: 3
  selector: {matchLabels: {app: a}}
  template:
    metadata:
      labels: {app: a}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
    spec:
      containers:
      - {name: app, image: busybox, volumeMounts: [{name: data, mountPath: /data}]}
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
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon}
spec:
  selector: {matchLabels: {app: d}}
  template:
    metadata: {labels: {app: d}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1.5Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
    spec:
      containers:
      - name: app
        image: busybox
        volumeMounts: [{name: data, mountPath: /data, subPath: a}, {name: data, mountPath: /more, readOnly: true}]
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
        - --volume=name=data,size=1610612736,class=replicated,replicas=3,sealing=on,trace=every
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
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: cron}
spec:
  schedule: "@daily"
  jobTemplate:
    spec:
      template:
        metadata:
          annotations:
            remora.dev/volumes: data
            data.remora.dev/size: "1e9"
            data.remora.dev/mode: filesystem
            data.remora.dev/access: ReadWriteOnce
            data.remora.dev/class: default
            remora.dev/inject: "true"
            remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
        spec:
          restartPolicy: Never
          containers:
          - name: app
            image: busybox
            volumeMounts:
            - name: data
              mountPath: /data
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
            - --volume=name=data,size=1000000000,class=default,replicas=3,sealing=on,trace=every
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
