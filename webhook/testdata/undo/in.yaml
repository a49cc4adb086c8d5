apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/inject: "false"
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"]}'
spec:
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=privileged
    - --volume=name=data,size=1073741824,class=default,replicas=1,trace=every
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
      mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      readOnly: true
    startupProbe:
      httpGet:
        path: /readyz
        port: 9440
      periodSeconds: 1
      failureThreshold: 300
    securityContext:
      privileged: true
      runAsUser: 0
      runAsGroup: 0
      runAsNonRoot: false
  - name: prepare
    image: busybox
    volumeMounts:
    - name: data
      mountPath: /data
      subPathExpr: $(REMORA_POD_UID)/data
    env:
    - name: REMORA_POD_UID
      valueFrom:
        fieldRef:
          fieldPath: metadata.uid
  containers:
  - name: app
    image: busybox
  volumes:
  - name: remora-disks
    hostPath:
      path: /var/lib/remora
      type: DirectoryOrCreate
  - name: remora-token
    projected:
      defaultMode: 420
      sources:
      - serviceAccountToken:
          expirationSeconds: 3607
          path: token
      - configMap:
          name: kube-root-ca.crt
          items:
          - key: ca.crt
            path: ca.crt
  - name: data
    hostPath:
      path: /var/lib/remora/.mounts/pods
      type: DirectoryOrCreate
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: no-strategy
  namespace: team
spec:
  replicas: 3
  selector: {matchLabels: {app: a}}
  template:
    metadata:
      labels: {app: a}
      annotations:
        remora.dev/inject: "false"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"]}'
    spec:
      containers:
      - {name: app, image: busybox, env: [{name: MINE, value: "1"}, {name: REMORA_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}], volumeMounts: [{name: data, mountPath: /data, subPathExpr: "$(REMORA_POD_UID)/data/below"}]}
      volumes:
      - name: remora-disks
        hostPath:
          path: /var/lib/remora
          type: DirectoryOrCreate
      - name: remora-token
        projected:
          defaultMode: 420
          sources:
          - serviceAccountToken:
              expirationSeconds: 3607
              path: token
          - configMap:
              name: kube-root-ca.crt
              items:
              - key: ca.crt
                path: ca.crt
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
        - --volume=name=data,size=1073741824,class=default,replicas=1,trace=every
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
          mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          readOnly: true
        startupProbe:
          httpGet:
            path: /readyz
            port: 9440
          periodSeconds: 1
          failureThreshold: 300
        securityContext:
          privileged: true
          runAsUser: 0
          runAsGroup: 0
          runAsNonRoot: false
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
