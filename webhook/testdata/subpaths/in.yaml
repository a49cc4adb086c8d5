# Mounts with subPaths, including names that Kubernetes would expand as variables.
apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations: {remora.dev/volumes: "data, more", data.remora.dev/size: 1Gi, more.remora.dev/size: 1Gi}
spec:
  initContainers:
  - name: prepare
    env: [{name: WHO, value: me}]
    volumeMounts:
    - {name: data, mountPath: /data}
  containers:
  - name: app
    env:
    - {name: WHO, value: me}
    volumeMounts:
    - {name: data, mountPath: /a, subPath: pg/data}
    - {name: data, mountPath: /b, subPathExpr: $(WHO)/b}
    - {name: more, mountPath: /c, subPath: "$(WHO) $1", readOnly: true}
    - {name: other, mountPath: /d, subPath: d}
  - name: without
    volumeMounts:
    - {name: other, mountPath: /d}
  volumes:
  - name: other
    emptyDir: {}
