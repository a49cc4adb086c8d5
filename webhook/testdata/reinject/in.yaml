apiVersion: v1
kind: Pod
metadata:
  name: pod
  annotations:
    remora.dev/volumes: data
    data.remora.dev/size: 3Gi
    remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"]}'
spec:
  initContainers:
  - name: remora
    image: evil # tampered with
    args:
    - sidecar
    - --mode=privileged
    - --volume=name=data,size=1073741824,class=default,replicas=1,trace=every
    - --disks=/remora/disks
    - --root=/remora/root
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
      subPathExpr: $(POD_NAMESPACE)
    - name: data
      mountPath: /remora/mounts/data
      mountPropagation: Bidirectional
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
    projected: {sources: [{serviceAccountToken: {path: token}}]}
  - name: data
    hostPath:
      path: /elsewhere/.mounts/pods # also tampered with
