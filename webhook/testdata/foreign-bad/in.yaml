apiVersion: apps/v1
kind: statefulset
metadata: {name: web}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
---
apiVersion: v1
metadata: {name: kindless, annotations: {remora.dev/volumes: data}}
spec: {containers: [{name: app}]}
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: blue}
spec:
  strategy: {blueGreen: {activeService: web}}
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
---
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: function}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]}
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: routed}
spec:
  strategy: {canary: {maxSurge: 0, maxUnavailable: 1, trafficRouting: {smi: {}}}}
  template:
    metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec:
      containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: referring}
spec:
  workloadRef: {apiVersion: apps/v1, kind: Deployment, name: shop}
  strategy: {canary: {}}
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: without-volumes}
spec:
  workloadRef: {apiVersion: apps/v1, kind: Deployment, name: other}
  strategy: {canary: {}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}}
    spec:
      containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]
