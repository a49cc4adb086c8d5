{{- if eq .Values.mode "node" }}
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
  storageCapacity: {{ ne (toJson .Values.storageCapacity) "false" }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora, labels: {app.kubernetes.io/component: copies}
  {{- if .Values.defaultStorageClass }}, annotations: {storageclass.kubernetes.io/is-default-class: "true"}{{ end }}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
{{- /* An administrator may have created a class of this name, whose parameters are immutable. */}}
{{- $existing := lookup "storage.k8s.io/v1" "StorageClass" "" "remora-shared" }}
{{- $free := or (not $existing) (eq (toJson (index $existing "parameters")) `{"sharing":"cluster"}`) }}
{{- if and $free (ne (toJson .Values.sharedStorageClass) "false") }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora-shared, labels: {app.kubernetes.io/component: copies}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
parameters: {sharing: cluster}
{{- end }}
{{- end }}
