apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: gold}
spec: {replicas: 4, durabilty: x, durability: always, sealing: on, minSize: 2Gi, maxSize: 1Gi, trace: {default: evry, allowed: [foo]}}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: gold}
spec: {replicas: three, minSize: 20GiB, trace: [x]}
---
apiVersion: remora.dev/v2
kind: VolumeClass
metadata: {name: new}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: small}
spec: {minSize: 64Mi, maxSize: 1Gi, defaultSize: 2Gi, trace: {default: slow, allowed: ["off"]}}
---
apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations:
    remora.dev/volumes: a, b, c
    a.remora.dev/class: golden
    b.remora.dev/class: small
    b.remora.dev/size: 2Gi
    b.remora.dev/trace: every
    c.remora.dev/class: small
    c.remora.dev/size: 1Mi
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: a, mountPath: /a}
    - {name: b, mountPath: /b}
    - {name: c, mountPath: /c}
---
apiVersion: remora.dev/v1alpha1
kind: volumeclass
metadata: {name: default}
spec: {replicas: 3}
---
apiVersion: v1alpha1
kind: VolumeClass
metadata: {name: default}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: keeps-none}
spec: {snapshots: {keep: 0}}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: keeps-days}
spec: {snapshots: {keep: 7d, every: 1h}}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: keeps-local}
spec: {engine: local, snapshots: {keep: 7}}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: evicts-all}
spec: {evictAbove: 1Mi}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: evicts-half}
spec: {evictAbove: 50%}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: evicts-local}
spec: {engine: local, evictAbove: 1Gi}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: evicts-in-days}
spec: {evictAfter: 3d}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: evicts-at-once}
spec: {evictAfter: 5s}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: local-write}
spec: {engine: local, durability: write}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: scrubbed}
spec: {bucketScrub: {every: 7d, rate: 10MB, evry: 1h}}
