{{- if eq .Values.mode "node" }}
# The keeper serves the replicas on its node whose pods run on other nodes (docs/operate/replication.md). It has
# no API permissions and no service account token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: remora-keeper
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/component: copies}
  {{- with .Values.keeperServiceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: remora-keeper
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: remora-keeper, app.kubernetes.io/part-of: remora, app.kubernetes.io/component: copies{{ template "remora.entries" (list .Values.commonLabels) }}}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-keeper}}
  # The new keeper starts and waits for the lock before the old keeper requests a shutdown permit.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-keeper, app.kubernetes.io/part-of: remora{{ template "remora.entries" (list .Values.keeperPodLabels .Values.commonLabels) }}
        {{- with .Values.keeperServiceAccountAnnotations }}{{ if index . "azure.workload.identity/client-id" }}, azure.workload.identity/use: "true"{{ end }}{{ end }}}
      # The pod must run until the node's replicas have moved.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"{{ template "remora.entries" (list .Values.keeperPodAnnotations) }}}
    spec:
      serviceAccountName: remora-keeper
      priorityClassName: system-node-critical
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- template "remora.daemonPlacement" . }}
      terminationGracePeriodSeconds: 330 # --leave-wait plus time to shut down
      # The node plugin gives this group access to the tenants' directories. The type spc_t is
      # needed with SELinux, where each directory has the label of the last pod that used it.
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 59442, seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t}}
      containers:
      - name: keeper
        image: {{ .Values.image }}
        args: [keeper, --root={{ .Values.dataDir }}{{ if .Values.publicTenantMetrics }}, --public-tenant-metrics{{ end }}]
        env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        {{- template "remora.otelEnv" . }}
        {{- range $name, $value := .Values.keeperProxy }}
        - {name: {{ $name }}, value: {{ toJson $value }}}
        {{- end }}
        {{- range .Values.keeperEnv }}
        - {{ toJson . }}
        {{- end }}
        ports: [{name: peers, containerPort: 9442}, {name: http, containerPort: 9445}]
        readinessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2}
        resources: {{ toJson .Values.keeperResources }}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: root, mountPath: {{ .Values.dataDir }}, mountPropagation: HostToContainer}
        - {name: run, mountPath: /run/remora}
        {{- template "remora.diskMounts" . }}
      volumes:
      - {name: root, hostPath: {path: {{ .Values.dataDir }}, type: DirectoryOrCreate}}
      - {name: run, emptyDir: {medium: Memory}}
      {{- template "remora.diskVolumes" . }}
{{- end }}
