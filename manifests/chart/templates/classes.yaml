{{- $classes := deepCopy (.Values.classes | default dict) }}
{{- with .Values.localBucket }}{{ if .enabled }}
  {{- /* The built-in classes use the local bucket. Defining "default" would make it the class of all volumes. */}}
  {{- $bucket := dict "local" true }}
  {{- with .recoveryKey }}{{ $_ := set $bucket "recoveryKey" . }}{{ end }}
  {{- range $name, $spec := dict "replicated" (dict "replicas" 3) "witnessed" (dict "replicas" 2 "witness" true) }}
    {{- if not (hasKey $classes $name) }}
      {{- /* A class that an administrator has created stays as it is. */}}
      {{- $existing := dict }}
      {{- if $.Capabilities.APIVersions.Has "remora.dev/v1alpha1/VolumeClass" }}{{ $existing = lookup "remora.dev/v1alpha1" "VolumeClass" "" $name }}{{ end }}
      {{- if or (not $existing) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) $.Release.Name) }}
        {{- $_ := set $classes $name $spec }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- range $name, $spec := pick $classes "default" "replicated" "witnessed" }}
    {{- if and (not (get $spec "bucket")) (ne (get $spec "engine") "local") }}{{ $_ := set $spec "bucket" $bucket }}{{ end }}
  {{- end }}
{{- end }}{{ end }}
{{- range $name, $spec := $classes }}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata:
  name: {{ $name }}
spec: {{ toJson $spec }}
{{- end }}
