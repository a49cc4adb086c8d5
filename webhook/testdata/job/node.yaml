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
        config.linkerd.io/skip-outbound-ports: "9442"
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["work"],"added":["remora-disks","work"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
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
          csi:
            driver: remora.dev
            volumeAttributes:
              kind: disks
        - name: work
          csi:
            driver: remora.dev
            volumeAttributes:
              kind: mount
              volume: work
      initContainers:
        - name: remora
          image: remora-storage/remora:0.3.0
          args:
            - sidecar
            - --mode=node
            - --volume=name=work,size=5368709120,class=replicated,replicas=3,sealing=on,trace=off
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
