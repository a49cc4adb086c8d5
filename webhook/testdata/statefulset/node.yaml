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
        config.linkerd.io/skip-outbound-ports: "9442"
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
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
          csi:
            driver: remora.dev
            volumeAttributes:
              kind: disks
        - name: data
          csi:
            driver: remora.dev
            volumeAttributes:
              kind: mount
              volume: data
      initContainers:
        - name: remora
          image: remora-storage/remora:0.3.0
          args:
            - sidecar
            - --mode=node
            - --volume=name=data,size=2147483648,class=replicated,replicas=3,sealing=on,trace=every
            - --disks=/remora/disks
            - --holder=unix:/remora/disks/run/node.sock
            - --authority=unix:/remora/disks/run/node.sock
            - --keys=unix:/remora/disks/run/node.sock
            - --listen=:9440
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
          readinessProbe:
            exec:
              command:
                - /bin/remora-init
                - ready
                - "09440"
            timeoutSeconds: 30
            periodSeconds: 30
            failureThreshold: 1
          lifecycle:
            postStart:
              exec:
                command:
                  - /bin/remora-init
                  - ready
                  - "9440"
          securityContext:
            capabilities:
              drop:
                - ALL
            privileged: false
            runAsUser: 65534
            runAsGroup: 65534
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            seccompProfile:
              type: RuntimeDefault
