# Any kind with a pod template is injected, including custom resources.
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web}
spec:
  replicas: 2
  strategy: {canary: {maxSurge: 0, maxUnavailable: 1}}
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, emptyDir: {}}, {name: remora-run, emptyDir: {}}, {name: remora-volumes, emptyDir: {}}, {name: remora-keys, emptyDir: {}}, {name: data, emptyDir: {}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=dev, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--listen=unix:/remora/run/sidecar.sock', '--holder=unix:/remora/run/holder.sock', '--authority=file:/remora/volumes', '--keys=file:/remora/keys'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}, {name: remora-run, mountPath: /remora/run}, {name: remora-volumes, mountPath: /remora/volumes}, {name: remora-keys, mountPath: /remora/keys}]}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: old}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, emptyDir: {}}, {name: remora-run, emptyDir: {}}, {name: remora-volumes, emptyDir: {}}, {name: remora-keys, emptyDir: {}}, {name: data, emptyDir: {}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=dev, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--listen=unix:/remora/run/sidecar.sock', '--holder=unix:/remora/run/holder.sock', '--authority=file:/remora/volumes', '--keys=file:/remora/keys'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}, {name: remora-run, mountPath: /remora/run}, {name: remora-volumes, mountPath: /remora/volumes}, {name: remora-keys, mountPath: /remora/keys}]}]}
---
apiVersion: apps.kruise.io/v1beta1
kind: StatefulSet
metadata: {name: kruise, annotations: {remora.dev/volumes: data, kustomize: writes it at both places}}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, emptyDir: {}}, {name: remora-run, emptyDir: {}}, {name: remora-volumes, emptyDir: {}}, {name: remora-keys, emptyDir: {}}, {name: data, emptyDir: {}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=dev, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--listen=unix:/remora/run/sidecar.sock', '--holder=unix:/remora/run/holder.sock', '--authority=file:/remora/volumes', '--keys=file:/remora/keys'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}, {name: remora-run, mountPath: /remora/run}, {name: remora-volumes, mountPath: /remora/volumes}, {name: remora-keys, mountPath: /remora/keys}]}]}
---
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: k8s}
spec: {podMetadata: {annotations: {remora.dev/volumes: prometheus-k8s-db}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {remora.dev/volumes: data}}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {remora.dev/injection: enabled}}
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: DeploymentConfig
  metadata: {name: composed}
  spec:
    strategy: {type: Recreate}
    template:
      metadata: {labels: {app: db}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","data"]}'}}
      spec: {containers: [{name: app, image: db, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, emptyDir: {}}, {name: remora-run, emptyDir: {}}, {name: remora-volumes, emptyDir: {}}, {name: remora-keys, emptyDir: {}}, {name: data, emptyDir: {}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=dev, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--listen=unix:/remora/run/sidecar.sock', '--holder=unix:/remora/run/holder.sock', '--authority=file:/remora/volumes', '--keys=file:/remora/keys'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}, {name: remora-run, mountPath: /remora/run}, {name: remora-volumes, mountPath: /remora/volumes}, {name: remora-keys, mountPath: /remora/keys}]}]}
