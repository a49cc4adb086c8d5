# With hostNetwork the sidecar listens on no port, so another container may use the sidecar's usual port.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: probe}
spec:
  selector: {matchLabels: {app: probe}}
  template:
    metadata:
      labels: {app: probe}
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
        config.linkerd.io/skip-outbound-ports: "9442"
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      containers:
      - name: probe
        image: probe
        ports: [{containerPort: 9440}]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes:
      - name: remora-disks
        csi:
          driver: remora.dev
          volumeAttributes:
            kind: disks
      - name: remora-run
        emptyDir: {}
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
        - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
        - --disks=/remora/disks
        - --holder=unix:/remora/disks/run/node.sock
        - --authority=unix:/remora/disks/run/node.sock
        - --keys=unix:/remora/disks/run/node.sock
        - --listen=unix:/remora/run/sidecar.sock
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
        readinessProbe:
          exec:
            command:
            - /bin/remora-init
            - ready
            - 0unix:/remora/run/sidecar.sock
          timeoutSeconds: 30
          periodSeconds: 30
          failureThreshold: 1
        lifecycle:
          postStart:
            exec:
              command:
              - /bin/remora-init
              - ready
              - unix:/remora/run/sidecar.sock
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
