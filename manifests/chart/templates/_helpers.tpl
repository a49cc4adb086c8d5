{{- /* remora.otelEnv continues the list of a container's environment variables. */}}
{{- define "remora.otelEnv" }}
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

{{- /* remora.injectCA continues the metadata of a webhook configuration. */}}
{{- define "remora.injectCA" }}
  {{- if eq .Values.certificate "cert-manager" }}, annotations: {cert-manager.io/inject-ca-from: {{ .Release.Namespace }}/remora-webhook}{{ end }}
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
