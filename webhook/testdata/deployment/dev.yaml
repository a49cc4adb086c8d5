# A Git server. Its pod uses the Volume data-git-0 regardless of the pod's name, and a replacement pod takes it over.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: git
spec:
  replicas: 1
  # Only one pod can own a volume, so the old pod must stop first. RollingUpdate with maxSurge: 0 also works.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: git
  template:
    metadata:
      labels:
        app: git
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 20Gi
        data.remora.dev/trace: slow # trace only slow I/O
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
    spec:
      containers:
        - name: gitea
          image: gitea/gitea:1.22
          ports:
            - name: http
              containerPort: 3000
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
            - --volume=name=data,size=21474836480,class=replicated,replicas=3,sealing=on,trace=slow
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
