# The admission webhook (docs/reference/components.md#webhook). It runs as two pods, on different nodes if possible,
# because annotated pods in opted-in namespaces cannot be created while the webhook is down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: remora-webhook
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: remora-webhook, app.kubernetes.io/part-of: remora{{ template "remora.entries" (list .Values.commonLabels) }}}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
  {{- if .Values.webhookHostNetwork }}
  # A third pod would need the ports of a third node.
  strategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 0}}
  {{- else }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- end }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-webhook, app.kubernetes.io/part-of: remora{{ template "remora.entries" (list .Values.webhookPodLabels .Values.commonLabels) }}}
      {{- with .Values.webhookPodAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: remora-webhook
      priorityClassName: system-cluster-critical
      {{- if .Values.webhookHostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.webhookTolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      {{- template "remora.nodeSelector" .Values.webhookNodeSelector }}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
      # Prefer different zones. A second spread constraint would disable the first on nodes without a zone.
      affinity:
        {{- range $kind, $terms := .Values.webhookAffinity }}
        {{ $kind }}: {{ toJson $terms }}
        {{- end }}
        {{- if not (hasKey (.Values.webhookAffinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: topology.kubernetes.io/zone
              labelSelector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
        {{- end }}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: webhook
        image: {{ .Values.image }}
        args:
        - webhook
        - --mode={{ .Values.mode }}
        - --image={{ .Values.image }}
        - --listen=:{{ .Values.webhookPort }}
        - --metrics=:{{ .Values.webhookMetricsPort }}
        {{- if eq .Values.mode "privileged" }}
        - --root={{ .Values.dataDir }}
        {{- end }}
        {{- with .Values.otlpEndpoint }}
        - --otlp-endpoint={{ . }}
        {{- end }}
        {{- if .Values.otelEnv }}
        - --otlp-inherit
        {{- end }}
        {{- range .Values.imagePullSecrets }}
        - --image-pull-secret={{ .name }}
        {{- end }}
        {{- if .Values.selinuxLevels }}
        - --selinux-levels
        {{- end }}
        {{- range .Values.webhookArgs }}
        - {{ toJson . }}
        {{- end }}
        - --health=:{{ .Values.webhookHealthPort | default 8081 }}
        {{- if eq .Values.certificate "self-signed" }}
        - --self-signed
        {{- else if eq .Values.certificate "cert-manager" "secret" }}
        - --tls-dir=/tls
        {{- end }}
        env:
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        {{- template "remora.otelEnv" . }}
        ports: [{name: webhook, containerPort: {{ .Values.webhookPort }}}, {name: metrics, containerPort: {{ .Values.webhookMetricsPort }}}, {name: health, containerPort: {{ .Values.webhookHealthPort | default 8081 }}}]
        livenessProbe: {httpGet: {path: /healthz, port: health}, periodSeconds: 10, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: health}, periodSeconds: 1}
        resources: {{ toJson .Values.webhookResources }}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      {{- if eq .Values.certificate "cert-manager" "secret" }}
        volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes: [{name: tls, secret: {secretName: remora-webhook-tls, defaultMode: 0444}}]
      {{- end }}
---
apiVersion: v1
kind: Service
metadata: {name: remora-webhook, namespace: {{ .Release.Namespace }}}
spec:
  selector: {app.kubernetes.io/name: remora-webhook}
  ports: [{name: webhook, port: 443, targetPort: webhook}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-webhook, namespace: {{ .Release.Namespace }}}
spec:
  minAvailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
