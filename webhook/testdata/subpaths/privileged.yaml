# Mounts with subPaths, including names that Kubernetes would expand as variables.
apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations: {remora.dev/volumes: "data, more", data.remora.dev/size: 1Gi, more.remora.dev/size: 1Gi, cluster-autoscaler.kubernetes.io/safe-to-evict: "false", karpenter.sh/do-not-disrupt: "true", remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data","more"],"added":["remora-disks","remora-token","data","more"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'}
spec:
  initContainers:
  - name: remora
    image: remora-storage/remora:0.3.0
    args:
    - sidecar
    - --mode=privileged
    - --volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every
    - --volume=name=more,size=1073741824,class=default,replicas=1,sealing=on,trace=every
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
    env: [{name: WHO, value: me}, {name: REMORA_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]
    volumeMounts:
    - {name: data, mountPath: /data, subPathExpr: $(REMORA_POD_UID)/data}
  containers:
  - name: app
    env:
    - {name: WHO, value: me}
    - name: REMORA_POD_UID
      valueFrom:
        fieldRef:
          fieldPath: metadata.uid
    volumeMounts:
    - {name: data, mountPath: /a, subPathExpr: $(REMORA_POD_UID)/data/pg/data}
    - {name: data, mountPath: /b, subPathExpr: $(REMORA_POD_UID)/data/$(WHO)/b}
    - {name: more, mountPath: /c, readOnly: true, subPathExpr: $(REMORA_POD_UID)/more/$$(WHO) $$1}
    - {name: other, mountPath: /d, subPath: d}
  - name: without
    volumeMounts:
    - {name: other, mountPath: /d}
  volumes:
  - name: other
    emptyDir: {}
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
  - name: more
    hostPath:
      path: /var/lib/remora/.mounts/pods
      type: DirectoryOrCreate
