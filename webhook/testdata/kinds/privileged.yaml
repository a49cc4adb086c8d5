apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
spec:
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=privileged
    - --volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every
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
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        karpenter.sh/do-not-disrupt: "true"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
    spec:
      containers:
      - {name: app, image: busybox, volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}], env: [{name: REMORA_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]}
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
        - --volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every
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
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon}
spec:
  selector: {matchLabels: {app: d}}
  template:
    metadata: {labels: {app: d}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1.5Gi, cluster-autoscaler.kubernetes.io/safe-to-evict: "false", karpenter.sh/do-not-disrupt: "true", remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'}}
    spec:
      containers:
      - name: app
        image: busybox
        volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data/a}, {name: data, mountPath: /more, readOnly: true, subPathExpr: $(REMORA_POD_UID)/data}]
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
        - --volume=name=data,size=1610612736,class=default,replicas=1,sealing=on,trace=every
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
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: cron}
spec:
  schedule: "@daily"
  jobTemplate:
    spec:
      template:
        metadata:
          annotations:
            remora.dev/volumes: data
            data.remora.dev/size: "1e9"
            data.remora.dev/mode: filesystem
            data.remora.dev/access: ReadWriteOnce
            data.remora.dev/class: default
            remora.dev/inject: "true"
            cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
            karpenter.sh/do-not-disrupt: "true"
            remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
        spec:
          restartPolicy: Never
          containers:
          - name: app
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
            - --volume=name=data,size=1000000000,class=default,replicas=1,sealing=on,trace=every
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
