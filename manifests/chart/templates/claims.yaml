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
{{- $more := dict }}
{{- if ne (toJson .Values.sharedStorageClass) "false" }}{{ $_ := set $more "remora-shared" (dict "sharing" "cluster") }}{{ end }}
{{- if ne (toJson .Values.blockVolumes) "false" }}{{ $_ := set $more "remora-block" (dict "mode" "block") }}{{ end }}
{{- range $name, $parameters := $more }}
{{- /* An administrator may have created a class of this name, whose parameters are immutable. */}}
{{- $existing := lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- if or (not $existing) (eq (toJson (index $existing "parameters")) (toJson $parameters)) }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: {{ $name }}, labels: {app.kubernetes.io/component: copies}}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
parameters: {{ toJson $parameters }}
{{- end }}
{{- end }}
{{- end }}
