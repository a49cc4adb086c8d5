# The pod stays Guaranteed: every container has limits, and its requests are equal or unset.
apiVersion: v1
kind: Pod
metadata:
  name: guaranteed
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
        limits:
          cpu: 500m
          memory: 256Mi
        requests:
          cpu: 500m
          memory: 256Mi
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
      resources: {limits: {cpu: 100m, memory: 32Mi}}
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1000m, memory: 1Gi}, requests: {cpu: 1, memory: 1024Mi}}
      volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}]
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
---
# The pod is already Burstable, because one init container has no limits.
apiVersion: v1
kind: Pod
metadata:
  name: burstable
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
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}]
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
---
# The pod has pod-level resources, which the sidecar shares.
apiVersion: v1
kind: Pod
metadata:
  name: whole
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 1Gi
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
spec:
  resources: {limits: {cpu: 1, memory: 1Gi}}
  containers:
    - name: app
      image: app
      volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}]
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
      resources: {}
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
# The class sets the resources within the pod's QoS class, so its memory limit also becomes the request.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: tuned
spec:
  defaultSize: 1Gi
  sidecar:
    resources: {requests: {cpu: 2, memory: 128Mi}, limits: {memory: 512Mi}}
---
apiVersion: v1
kind: Pod
metadata:
  name: tuned
  annotations:
    remora.dev/volumes: data
    data.remora.dev/class: tuned
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    karpenter.sh/do-not-disrupt: "true"
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
spec:
  containers:
    - name: app
      image: app
      resources: {limits: {cpu: 1, memory: 1Gi}}
      volumeMounts: [{name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}]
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
        - --volume=name=data,size=1073741824,class=tuned,replicas=1,sealing=on,trace=every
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
        limits:
          cpu: "2"
          memory: 512Mi
        requests:
          cpu: "2"
          memory: 512Mi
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
