{{- if eq .Values.mode "node" }}
# The node plugin mounts volumes, keeps the FUSE file descriptors of the mounts open, and assigns
# disk directories on the node to pods (docs/reference/components.md#node-plugin).
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: remora-node
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: remora-node, app.kubernetes.io/part-of: remora{{ template "remora.entries" (list .Values.commonLabels) }}}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-node}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-node, app.kubernetes.io/part-of: remora{{ template "remora.entries" (list .Values.nodePodLabels .Values.commonLabels) }}}
      # The pod must run until the node's replicas have moved.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"{{ template "remora.entries" (list .Values.nodePodAnnotations) }}}
    spec:
      serviceAccountName: remora-node
      priorityClassName: system-node-critical
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- template "remora.daemonPlacement" . }}
      terminationGracePeriodSeconds: 30
      containers:
      - name: node
        image: {{ .Values.image }}
        # Set --eviction-hard to the kubelet's eviction thresholds if the kubelet does not report
        # them (docs/reference/components.md#node-plugin).
        args:
        - node
        - --kubelet-dir={{ .Values.kubeletDir }}
        - --root={{ .Values.dataDir }}
        - --node=$(NODE_NAME)
        - --namespace=$(POD_NAMESPACE)
        - --listen=:{{ .Values.nodeMetricsPort }}
        - --kubelet=$(HOST_IP)
        - --eviction-hard={{ .Values.evictionHard }}
        {{- if not .Values.blockVolumes }}
        - --no-block-volumes
        {{- end }}
        {{- range .Values.disks }}
        - --disk={{ .path }}{{ range $i, $tag := .tags }}{{ if $i }},{{ else }}:{{ end }}{{ $tag }}{{ end }}
        {{- end }}
        {{- with .Values.overcommit }}
        - --overcommit={{ . }}
        {{- end }}
        {{- with (.Values.tenants).diskShare }}
        - --disk-share={{ . }}
        {{- end }}
        {{- with (.Values.tenants).bucketBudget }}
        - --bucket-budget={{ . }}
        {{- end }}
        {{- with .Values.backgroundRate }}
        - --background-rate={{ . }}
        {{- end }}
        {{- with .Values.syncLatencyTarget }}
        - --sync-latency-target={{ . }}
        {{- end }}
        {{- with .Values.minFairShare }}
        - --min-fair-share={{ . }}
        {{- end }}
        {{- template "remora.sharedArgs" . }}
        env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        {{- template "remora.otelEnv" . }}
        ports: [{name: http, containerPort: {{ .Values.nodeMetricsPort }}}, {name: report, containerPort: 9444}]
        livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 2}
        resources: {{ toJson .Values.nodeResources }}
        # Privileges are needed to open /dev/fuse, to set disk quotas, and to call mount(2) on the
        # kubelet's target paths with propagation to the host.
        securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0, readOnlyRootFilesystem: true}
        # If the kubelet uses a different root directory, see ../components/k0s or
        # ../components/microk8s for the paths to change.
        volumeMounts:
        - {name: pods, mountPath: {{ .Values.kubeletDir }}/pods, mountPropagation: Bidirectional}
        - {name: plugin, mountPath: {{ .Values.kubeletDir }}/plugins/remora.dev}
        - {name: registry, mountPath: {{ .Values.kubeletDir }}/plugins_registry}
        - {name: root, mountPath: {{ .Values.dataDir }}, mountPropagation: HostToContainer}
        - {name: keys, mountPath: /run/remora}
        - {name: devices, mountPath: {{ .Values.kubeletDir }}/plugins/kubernetes.io/csi/volumeDevices/publish, mountPropagation: Bidirectional}
        - {name: locks, mountPath: /host/locks, readOnly: true}
        {{- template "remora.diskMounts" . }}
        {{- if or (.Values.keyService).tokenSecret (.Values.keyService).caSecret }}
        - {name: key-service, mountPath: /key-service, readOnly: true}
        {{- end }}
      volumes:
      - {name: pods, hostPath: {path: {{ .Values.kubeletDir }}/pods, type: Directory}}
      - {name: plugin, hostPath: {path: {{ .Values.kubeletDir }}/plugins/remora.dev, type: DirectoryOrCreate}}
      - {name: registry, hostPath: {path: {{ .Values.kubeletDir }}/plugins_registry, type: Directory}}
      - {name: root, hostPath: {path: {{ .Values.dataDir }}, type: DirectoryOrCreate}}
      - {name: keys, emptyDir: {medium: Memory}}
      - {name: devices, hostPath: {path: {{ .Values.kubeletDir }}/plugins/kubernetes.io/csi/volumeDevices/publish, type: DirectoryOrCreate}}
      # Linux does not pass locks on directories to a file system, so shared volumes look them up.
      - {name: locks, hostPath: {path: /proc/locks}}
      {{- template "remora.diskVolumes" . }}
      {{- if or (.Values.keyService).tokenSecret (.Values.keyService).caSecret }}
      {{- template "remora.keyServiceVolume" .Values.keyService }}
      {{- end }}
{{- end }}
