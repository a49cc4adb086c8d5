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
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["notes"],"added":["remora-disks","remora-token","notes"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
spec:
  containers:
    - name: sqlite
      image: keinos/sqlite3:3.45.2
      command: ["sleep", "infinity"]
      volumeMounts:
        - name: notes
          mountPath: /notes
          subPathExpr: $(REMORA_POD_UID)/notes
      env:
        - name: REMORA_POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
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
    - name: notes
      hostPath:
        path: /var/lib/remora/.mounts/pods
        type: DirectoryOrCreate
  initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
        - sidecar
        - --mode=privileged
        - --volume=name=notes,size=1073741824,class=small,replicas=1,sealing=off,trace=ratio:0.01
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
        - name: REMORA_TRACE_POLICY
          value: '{"notes":{"default":"slow","allowed":["every","slow","ratio"]}}'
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
