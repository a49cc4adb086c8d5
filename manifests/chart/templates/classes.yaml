{{- $classes := deepCopy (.Values.classes | default dict) }}
{{- /* Values for a built-in class merge with it, unless they choose the replication themselves. */}}
{{- $builtIn := dict "replicated" (dict "replicas" 3) "witnessed" (dict "replicas" 2 "witness" true) }}
{{- range $name, $spec := pick $classes "replicated" "witnessed" }}
  {{- $spec = $spec | default dict }}
  {{- $witness := and (eq $name "witnessed") (not (hasKey $spec "witness")) (eq (toString (get $spec "replicas")) "2") }}
  {{- if or $witness (not (or (hasKey $spec "replicas") (hasKey $spec "witness") (eq (get $spec "engine") "local") (eq $.Values.mode "privileged"))) }}
    {{- $_ := set $classes $name (merge $spec (get $builtIn $name)) }}
  {{- end }}
{{- end }}
{{- with .Values.localBucket }}{{ if .enabled }}
  {{- /* The built-in classes use the local bucket. Defining "default" would make it the class of all volumes. */}}
  {{- $bucket := dict "local" true }}
  {{- with .recoveryKey }}{{ $_ := set $bucket "recoveryKey" . }}{{ end }}
  {{- range $name, $spec := $builtIn }}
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
