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
        config.linkerd.io/skip-outbound-ports: "9442"
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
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
            - --volume=name=data,size=21474836480,class=replicated,replicas=3,sealing=on,trace=slow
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
