# A job with a scratch volume. The sidecar ends when the job's container does.
apiVersion: batch/v1
kind: Job
metadata:
  name: build
spec:
  backoffLimit: 2
  template:
    metadata:
      annotations:
        remora.dev/volumes: work
        work.remora.dev/size: 5Gi
        work.remora.dev/trace: "off" # in quotes: a bare off is false to Kubernetes
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["work"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","work"]}'
    spec:
      restartPolicy: Never
      containers:
        - name: build
          image: golang:1.27
          command: ["sh", "-c", "cd /work && git clone --depth 1 https://go.googlesource.com/example && cd example/hello && go build"]
          volumeMounts:
            - name: work
              mountPath: /work
      volumes:
        - name: remora-disks
          emptyDir: {}
        - name: remora-run
          emptyDir: {}
        - name: remora-volumes
          emptyDir: {}
        - name: remora-keys
          emptyDir: {}
        - name: work
          emptyDir: {}
      initContainers:
        - name: remora
          image: remora-storage/remora:0.3.0
          args:
            - sidecar
            - --mode=dev
            - --volume=name=work,size=5368709120,class=replicated,replicas=3,sealing=on,trace=off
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
