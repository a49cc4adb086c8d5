{{- /* remora.otelEnv continues the list of a container's environment variables. */}}
{{- define "remora.otelEnv" }}
        {{- if ne (or .Values.logLevel "info") "info" }}
        - {name: REMORA_LOG_LEVEL, value: {{ .Values.logLevel }}}
        {{- end }}
        {{- with .Values.otlpEndpoint }}
        - {name: OTEL_EXPORTER_OTLP_ENDPOINT, value: {{ toJson . }}}
        {{- end }}
        {{- range $name, $value := .Values.otelEnv }}
        - {name: {{ $name }}, value: {{ toJson $value }}}
        {{- end }}
{{- end }}

{{- /* remora.caBundle continues the clientConfig of a webhook. */}}
{{- define "remora.caBundle" }}
  {{- if eq .Values.certificate "secret" }}, caBundle: {{ .Values.caBundle }}{{ end }}
{{- end }}

{{- /* remora.webhookAnnotations continues the metadata of a webhook configuration. Without the first
annotation, AKS rewrites the namespace selectors, and every later upgrade fails with a conflict. */}}
{{- define "remora.webhookAnnotations" }}, annotations: {admissions.enforcer/disabled: "true"
  {{- if eq .Values.certificate "cert-manager" }}, cert-manager.io/inject-ca-from: {{ .Release.Namespace }}/remora-webhook{{ end }}}
{{- end }}

{{- /* remora.entries continues a flow mapping with the entries of a list of maps. The first map with a key
wins. A map is nil if `helm upgrade --reuse-values` starts from a release that lacks the value. */}}
{{- define "remora.entries" }}
  {{- $all := dict }}
  {{- range . }}{{ $all = merge $all (. | default dict) }}{{ end }}
  {{- range $key, $value := $all }}, {{ toJson $key }}: {{ toJson $value }}{{ end }}
{{- end }}

{{- /* remora.nodeSelector continues a pod's spec. Its argument is the user's selector. */}}
{{- define "remora.nodeSelector" }}
      nodeSelector: {kubernetes.io/os: linux{{ template "remora.entries" (list (omit (. | default dict) "kubernetes.io/os")) }}}
{{- end }}

{{- /* remora.daemonPlacement continues the pod spec of the node plugin and of the keeper, which need each other. */}}
{{- define "remora.daemonPlacement" }}
      {{- template "remora.nodeSelector" .Values.nodeSelector }}
      {{- with .Values.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      tolerations: {{ toJson .Values.nodeTolerations }}
{{- end }}

{{- /* remora.sharedArgs continues the arguments of the node plugin and of the controller. */}}
{{- define "remora.sharedArgs" }}
        {{- with (.Values.tenants).budget }}
        - --namespace-budget={{ . }}
        {{- end }}
        {{- with (.Values.tenants).maxVolumeSize }}
        - --max-volume-size={{ . }}
        {{- end }}
        {{- with .Values.keyService }}
        {{- if .address }}
        - --key-service-address={{ .address }}
        - --key-service-key={{ or .key "transit/remora" }}
        {{- with .namespace }}
        - --key-service-namespace={{ . }}
        {{- end }}
        {{- if .tokenSecret }}
        - --key-service-token-file=/key-service/token
        {{- else }}
        - --key-service-role={{ or .role "kubernetes/remora" }}
        {{- end }}
        {{- if .caSecret }}
        - --key-service-ca-file=/key-service/ca.crt
        {{- end }}
        {{- end }}
        {{- end }}
{{- end }}

{{- /* remora.keyServiceVolume continues the volumes of a pod. Its argument is .Values.keyService. */}}
{{- define "remora.keyServiceVolume" }}
      - name: key-service
        projected:
          sources:
          {{- with .tokenSecret }}
          - {secret: {name: {{ toJson . }}, items: [{key: token, path: token}]}}
          {{- end }}
          {{- with .caSecret }}
          - {secret: {name: {{ toJson . }}, items: [{key: ca.crt, path: ca.crt}]}}
          {{- end }}
{{- end }}

{{- /* remora.diskMounts and remora.diskVolumes continue the lists of the node plugin and the keeper. */}}
{{- define "remora.diskMounts" }}
        {{- range $i, $disk := .Values.disks }}
        {{- if ne $disk.path $.Values.dataDir }}
        - {name: disk-{{ $i }}, mountPath: {{ toJson $disk.path }}, mountPropagation: HostToContainer}
        {{- end }}
        {{- end }}
{{- end }}
{{- define "remora.diskVolumes" }}
      {{- range $i, $disk := .Values.disks }}
      {{- if ne $disk.path $.Values.dataDir }}
      - {name: disk-{{ $i }}, hostPath: {path: {{ toJson $disk.path }}, type: DirectoryOrCreate}}
      {{- end }}
      {{- end }}
{{- end }}

{{- /* remora.resources is the resources of the controller or the bucket. Releases without these values had
the same requests, which `helm upgrade --reuse-values` keeps. */}}
{{- define "remora.resources" }}{{ toJson (. | default (dict "requests" (dict "cpu" "50m" "memory" "64Mi"))) }}{{ end }}
