# A VolumeClass holds the administrator's settings for volumes and the bounds for user settings. Every field of spec
# is optional. See docs/use/volume-classes.md for the fields.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: small
spec:
  replicas: 1
  durability: fsync
  sealing: "off"
  minSize: 64Mi
  maxSize: 10Gi
  defaultSize: 1Gi
  trace:
    default: slow
    allowed: [every, slow, ratio]
---
# A pod that uses the class with its default size.
apiVersion: v1
kind: Pod
metadata:
  name: notes
  annotations:
    remora.dev/volumes: notes
    notes.remora.dev/class: small
    notes.remora.dev/trace: ratio:0.01
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    config.linkerd.io/skip-outbound-ports: "9442"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["notes"],"added":["remora-disks","notes"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt","config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
    traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
spec:
  containers:
    - name: sqlite
      image: keinos/sqlite3:3.45.2
      command: ["sleep", "infinity"]
      volumeMounts:
        - name: notes
          mountPath: /notes
  volumes:
    - name: remora-disks
      csi:
        driver: remora.dev
        volumeAttributes:
          kind: disks
    - name: notes
      csi:
        driver: remora.dev
        volumeAttributes:
          kind: mount
          volume: notes
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=node
        - --volume=name=notes,size=1073741824,class=small,replicas=1,sealing=off,trace=ratio:0.01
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
        - name: REMORA_TRACE_POLICY
          value: '{"notes":{"default":"slow","allowed":["every","slow","ratio"]}}'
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
