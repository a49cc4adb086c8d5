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
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        karpenter.sh/do-not-disrupt: "true"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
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
            - name: REMORA_POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
          ports:
            - name: postgres
              containerPort: 5432
          volumeMounts:
            - name: data
              mountPath: /var/lib/postgresql/data
              subPathExpr: $(REMORA_POD_UID)/data
      volumes:
        - name: remora-disks
          hostPath:
            path: /var/lib/remora
            type: DirectoryOrCreate
        - name: remora-token
          projected:
            sources:
              - serviceAccountToken:
                  expirationSeconds: 3607
                  path: token
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - key: ca.crt
                      path: ca.crt
            defaultMode: 420
        - name: data
          hostPath:
            path: /var/lib/remora/.mounts/pods
            type: DirectoryOrCreate
      initContainers:
        - name: remora
          image: remora-storage/remora:0.3.0
          args:
            - sidecar
            - --mode=privileged
            - --volume=name=data,size=2147483648,class=default,replicas=1,sealing=on,trace=every
            - --disks=/remora/disks
            - --root=/remora/root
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
              mountPath: /remora/root
              mountPropagation: Bidirectional
            - name: remora-token
              readOnly: true
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          readinessProbe:
            exec:
              command:
                - /bin/remora-init
                - ready
                - "09440"
            timeoutSeconds: 30
            periodSeconds: 30
            failureThreshold: 1
          startupProbe:
            exec:
              command:
                - /bin/remora-init
                - ready
                - "09440"
            timeoutSeconds: 30
            periodSeconds: 1
            failureThreshold: 15
          securityContext:
            privileged: true
            runAsUser: 0
            runAsGroup: 0
            runAsNonRoot: false
