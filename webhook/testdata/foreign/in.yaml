# Any kind with a pod template is injected, including custom resources.
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web}
spec:
  replicas: 2
  strategy: {canary: {maxSurge: 0, maxUnavailable: 1}}
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: old}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
---
apiVersion: apps.kruise.io/v1beta1
kind: StatefulSet
metadata: {name: kruise, annotations: {remora.dev/volumes: data, kustomize: writes it at both places}}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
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
      metadata: {labels: {app: db}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
      spec: {containers: [{name: app, image: db, volumeMounts: [{name: data, mountPath: /data}]}]}
