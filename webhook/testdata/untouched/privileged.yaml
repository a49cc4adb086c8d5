# No object in this file is injected.
---
apiVersion: apps/v1
kind: Deployment
metadata:   {name: plain}
spec:
  template:
    metadata: {annotations: {other/key: "remora.dev/volumes"}}
    spec: {containers: [{name: a}]}
---

---
kind: ConfigMap
data:
  manifest: |
    ---
    metadata:
      annotations:
        remora.dev/volumes: data
a: 1
a: 2
---
apiVersion: batch.volcano.sh/v1alpha1
kind: Job
spec: {template: {metadata: {annotations: {remora.dev/volumes: data}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: opted-out, annotations: {remora.dev/inject: "false", remora.dev/volumes: data}}
spec: {containers: [{name: a}]}
---
apiVersion: remora.dev/v1alpha1
kind: Volume
metadata: {name: data-db-0}
spec: {phase: Ready, replicas: 5}
---
no: kind
...
