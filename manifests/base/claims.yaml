# Generated from manifests/chart/templates/claims.yaml by go generate; change that file.
# The driver and the StorageClass for PersistentVolumeClaims (docs/use/persistent-volume-claims.md).
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  attachRequired: false
  podInfoOnMount: true
  volumeLifecycleModes: [Persistent]
  # The sidecar applies fsGroup. The kubelet would run chown on a mount that is not served yet.
  fsGroupPolicy: None
  storageCapacity: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora, labels: {app.kubernetes.io/component: copies}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora-block, labels: {app.kubernetes.io/component: copies}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
parameters: {"mode":"block"}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora-shared, labels: {app.kubernetes.io/component: copies}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
parameters: {"sharing":"cluster"}
