# A PostgreSQL database whose data is on a Remora volume.
#
#     remora inject -f examples/statefulset.yaml | kubectl apply -f -
#
# Pod db-0 gets the Volume data-db-0. `remora dev` runs this file when it is given none.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  replicas: 1
  selector:
    matchLabels:
      app: db
  template:
    metadata:
      labels:
        app: db
      annotations:
        remora.dev/volumes: data # the volumes of the pod that Remora provides
        data.remora.dev/size: 2Gi
        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'
    spec:
      containers:
        - name: postgres
          image: postgres:15
          env:
            # A subdirectory of the mount, as the image's documentation recommends.
            - name: PGDATA
              value: /var/lib/postgresql/data/pgdata
            - name: POSTGRES_HOST_AUTH_METHOD
              value: trust # for testing only
          ports:
            - name: postgres
              containerPort: 5432
          volumeMounts:
            - name: data
              mountPath: /var/lib/postgresql/data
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
            - --volume=name=data,size=2147483648,class=replicated,replicas=3,sealing=on,trace=every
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
