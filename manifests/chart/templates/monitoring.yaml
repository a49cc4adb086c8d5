{{- if and (ne (toString .Values.monitoring) "false") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
# Generated from manifests/components/monitoring by go generate; change those files.
---
# Each node plugin serves the metrics of its node's sidecars, with their namespaces and pods as labels.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-sidecars, namespace: {{ .Release.Namespace }}, labels: {{ .Values.monitoringLabels | default dict | toJson }} }
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-node}}
  podMetricsEndpoints:
  - port: http
    path: /metrics/sidecars
    interval: 15s
    params: {exemplars: ["true"]}
    authorization: {credentials: {name: remora-metrics, key: token}}
    honorLabels: true
    relabelings: [{replacement: remora-sidecar, targetLabel: job}]
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora, namespace: {{ .Release.Namespace }}, labels: {{ .Values.monitoringLabels | default dict | toJson }} }
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [remora-node, remora-webhook, remora-keeper, remora-controller]}]
  podMetricsEndpoints:
  - port: metrics
  - port: http
    authorization: {credentials: {name: remora-metrics, key: token}}
    # Label the replicas that a keeper serves with their tenant's namespace, so that they are
    # grouped with the replica in the pod.
    metricRelabelings: [{sourceLabels: [tenant], regex: (.+), targetLabel: namespace}]
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-bucket, namespace: {{ .Release.Namespace }}, labels: {{ .Values.monitoringLabels | default dict | toJson }} }
spec:
  jobLabel: app.kubernetes.io/name
  namespaceSelector: {matchNames: [remora-bucket]}
  selector: {matchLabels: {app.kubernetes.io/name: remora-bucket}}
  podMetricsEndpoints: [{port: bucket-metrics}]
---
# The keepers and the controller serve the metrics of tenants only to a client with this permission.
# The token can read metrics and nothing else.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-metrics, namespace: {{ .Release.Namespace }}}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: remora-metrics
  namespace: {{ .Release.Namespace }}
  annotations: {kubernetes.io/service-account.name: remora-metrics}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-metrics}
subjects: [{kind: ServiceAccount, name: remora-metrics, namespace: {{ .Release.Namespace }}}]
---
# Without the Prometheus Operator, use the content of spec as a Prometheus rule file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: remora, namespace: {{ .Release.Namespace }}, labels: {{ .Values.monitoringLabels | default dict | toJson }} }
spec:
  groups:
  - name: remora
    rules:
    - alert: RemoraVolumeHangs
      expr: remora_fuse_oldest_request_seconds > 5
      for: 10s
      labels: {severity: critical}
      annotations:
        summary: A request to volume {{"{{"}} $labels.volume }} is stuck. Check the volume's replicas and the node's disk.
    - alert: RemoraVolumeBlocked
      # A node that is cut off cannot be scraped, but reports to the controller through the API server.
      expr: remora_volume_blocked_seconds > 10 or max(remora_controller_blocked_volumes) > 0
      for: 10s
      labels: {severity: critical}
      annotations:
        summary: The writes to a volume make no progress. Run kubectl remora doctor, which names the pod, and the link or disk.
    - alert: RemoraSidecarSilent
      expr: up{job="remora-sidecar"} == 0
      for: 2m
      labels: {severity: warning}
      annotations:
        summary: The sidecar of pod {{"{{"}} $labels.pod }} cannot be scraped. Check its log, or that of the node plugin if the pod is one.
    - alert: RemoraVolumeHasNoLeader
      expr: sum by (namespace, volume) (remora_replica_leads) == 0
      for: 30s # replicas are scraped at different times
      labels: {severity: critical}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} has no leader, so writes are blocked. A majority of its replicas is unavailable.
    - alert: RemoraVolumeUnavailable
      # A volume whose replicas are all down has no series of its own.
      expr: max(remora_controller_volumes{state="unavailable"}) > 0
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: A volume has no quorum, or its only replica is down. Run kubectl remora doctor, which names it.
    - alert: RemoraVolumeSlow
      expr: |
        histogram_quantile(0.99, sum by (namespace, volume, le) (rate(remora_fuse_request_duration_seconds_bucket{op="fsync"}[5m])))
        > 0.05
        > 10 * histogram_quantile(0.99, sum by (namespace, volume, le) (rate(remora_fuse_request_duration_seconds_bucket{op="fsync"}[1h] offset 1d)))
      for: 5m
      labels: {severity: warning}
      annotations:
        # The cause is not a label, because a change of label would restart the five-minute timer.
        summary: >-
          fsync on volume {{"{{"}} $labels.volume }} is ten times slower than yesterday.
          {{"{{"}}- range printf `topk(1, sum by (waited_for) (rate(remora_fuse_wait_seconds_total{op="fsync",namespace=%q,volume=%q}[5m])))`
          $labels.namespace $labels.volume | query }} The main cause of waiting is {{"{{"}} .Labels.waited_for }}.{{"{{"}} end }}
    - alert: RemoraCopyMissing
      # A replica group has 3 or 5 members, including any witness and any member that lost its disk.
      expr: |
        sum by (namespace, volume) (remora_replica_in_sync)
        < 3 + 2 * (max by (namespace, volume) (remora_volume_desired_copies or remora_volume_copies) > bool 3)
        unless max by (namespace, volume) (remora_volume_desired_copies) == 1
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} is missing a replica and may lose quorum at the next failure.
    - alert: RemoraVolumeFullSoon
      expr: |
        predict_linear(remora_volume_filesystem_used_bytes[6h], 86400) > remora_volume_filesystem_size_bytes
        and remora_volume_filesystem_used_bytes > remora_volume_filesystem_size_bytes / 2
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: At the current growth rate, volume {{"{{"}} $labels.volume }} will be full within a day.
    - alert: RemoraVolumeFillingUp
      expr: remora_volume_filesystem_used_bytes / remora_volume_filesystem_size_bytes >= 0.80
      for: 1m
      labels: {severity: warning}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} uses at least 80% of its bytes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeAlmostFull
      expr: remora_volume_filesystem_used_bytes / remora_volume_filesystem_size_bytes >= 0.95
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} uses at least 95% of its bytes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeInodesFillingUp
      expr: remora_volume_filesystem_used_inodes / remora_volume_filesystem_inodes >= 0.80
      for: 1m
      labels: {severity: warning}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} uses at least 80% of its inodes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeInodesAlmostFull
      expr: remora_volume_filesystem_used_inodes / remora_volume_filesystem_inodes >= 0.95
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} uses at least 95% of its inodes. Remove files that are not needed, or increase its size.
    - alert: RemoraCertificateEnds
      expr: remora_transport_certificate_expiry_timestamp_seconds - time() < 600
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: The certificate of pod {{"{{"}} $labels.pod }} has not been renewed. Once it expires, the pod cannot connect to other replicas.
    - alert: RemoraSnapshotsOld
      expr: time() - remora_controller_schedule_last_success_timestamp_seconds > 26 * 3600
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: Schedule {{"{{"}} $labels.schedule }} has not stored a snapshot for more than a day. For the cause, run kubectl remora snapshot list -n {{"{{"}} $labels.tenant }}.
    - alert: RemoraSnapshotOverdue
      expr: time() > max by (tenant, volume) (remora_controller_volume_snapshot_deadline_timestamp_seconds)
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The scheduled snapshot of volume {{"{{"}} $labels.volume }} is overdue. For the cause, run kubectl remora snapshot coverage -n {{"{{"}} $labels.tenant }}.
    - alert: RemoraVolumeNotBackedUp
      expr: max by (tenant, volume) (remora_controller_volume_recovery_point_timestamp_seconds) == 0 unless on (tenant, volume) remora_controller_volume_snapshot_deadline_timestamp_seconds
      for: 26h
      labels: {severity: info}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} in namespace {{"{{"}} $labels.tenant }} has no snapshot, and no schedule covers it. Set snapshots.schedule in its VolumeClass.
    - alert: RemoraBucketUnusable
      expr: remora_controller_bucket_up == 0
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The bucket of class {{"{{"}} $labels.class }} is unusable. For the cause, run kubectl remora doctor.
    - alert: RemoraBucketMoveFailing
      expr: count by (class) (last_over_time(remora_controller_bucket_move_remaining_bytes{state="failing"}[2m]))
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: Class {{"{{"}} $labels.class }} cannot move to its new bucket. For the cause, run kubectl remora doctor.
    - alert: RemoraPacksLost
      expr: increase(remora_bucket_lost_packs_total[6h]) > 0
      labels: {severity: warning}
      annotations:
        summary: Packs of volume {{"{{"}} $labels.volume }} are missing or corrupt in the bucket. For the affected snapshots, run kubectl remora doctor.
    - alert: RemoraSnapshotUsesLostPacks
      expr: remora_bucket_unrepaired_packs > 0
      for: 1h
      labels: {severity: critical}
      annotations:
        summary: The newest snapshot of volume {{"{{"}} $labels.volume }} cannot be restored completely. For the fix, run kubectl remora doctor.
    - alert: RemoraBucketScrubStalled
      expr: remora_bucket_scrub_stalled == 1
      for: 6h
      labels: {severity: warning}
      annotations:
        summary: The verification of the packs of volume {{"{{"}} $labels.volume }} does not complete. For the cause, run kubectl remora doctor.
    - alert: RemoraDiskUnusable
      expr: remora_node_data_disk_usable == 0
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: The disk {{"{{"}} $labels.path }} of node plugin {{"{{"}} $labels.pod }} is unusable. For the cause, run kubectl remora doctor.
    - alert: RemoraDiskFillingUp
      expr: |
        (remora_node_data_disk_available_bytes < 2^30 or predict_linear(remora_node_data_disk_available_bytes[6h], 86400) < 0)
        and remora_node_data_disk_committed_bytes > 0
      for: 30m
      labels: {severity: warning}
      annotations:
        summary: The disk {{"{{"}} $labels.path }} of node plugin {{"{{"}} $labels.pod }} is full, or will be within a day. Run kubectl remora capacity.
    - alert: RemoraControllerDown
      # Privileged mode has neither a controller nor node plugins.
      expr: absent(remora_controller_leader == 1) and on () count(remora_node_data_disk_usable)
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: No controller is the leader, so new volumes and failovers wait. Run kubectl remora doctor.
    - alert: RemoraWebhookDown
      expr: absent(up{job="remora-webhook"} == 1)
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: No webhook pod responds, so pods with volumes cannot be created. Run kubectl remora doctor.
    - alert: RemoraVolumesMisplaced
      expr: max by (reason) (remora_controller_misplaced_volumes) > 0
      for: 1h
      labels: {severity: warning}
      annotations:
        summary: Some volumes break a rule of placement ({{"{{"}} $labels.reason }}). For the volumes, run kubectl remora doctor.
    - alert: RemoraKeyServiceUnusable
      expr: remora_controller_key_service_up == 0
      for: 2m
      labels: {severity: critical}
      annotations:
        summary: The key service is unusable, so new volumes and replicas cannot start. For the cause, run kubectl -n {{ .Release.Namespace }} get events.
    - alert: RemoraSnapshotLimitNear
      expr: remora_bucket_limit_usage_ratio >= 0.7
      labels: {severity: warning}
      annotations:
        summary: Volume {{"{{"}} $labels.volume }} is close to the {{"{{"}} $labels.limit }} limit of snapshots, above which snapshots and eviction stop. For the fix, see the log of its sidecar.
    - alert: RemoraLogNotShipped
      # The range spans the kubelet's longest restart delay, so that restarts do not reset the alert.
      expr: time() - max by (namespace, volume) (max_over_time(remora_bucket_log_shipped_timestamp_seconds[8m])) > 600
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The log of volume {{"{{"}} $labels.volume }} is not being uploaded to the bucket. Recent writes would be lost if all of the volume's nodes failed.
    - alert: RemoraStandbyBehind
      expr: remora_standby_lag_seconds > 120
      for: 2m
      labels: {severity: warning}
      annotations:
        summary: The standby {{"{{"}} $labels.claim }} is more than two minutes behind. Its active site is down, cannot ship its log, or has no pod.
    - alert: RemoraVolumeSuperseded
      expr: remora_standby_role{role="Superseded"} == 1
      labels: {severity: warning}
      annotations:
        summary: Another site has taken over {{"{{"}} $labels.claim }}. This site neither serves nor follows it until it is demoted.
    - alert: RemoraSpansLost
      expr: rate(remora_trace_spans_dropped_total[5m]) > 0
      for: 10m
      labels: {severity: info}
      annotations:
        summary: Pod {{"{{"}} $labels.pod }} is dropping trace spans ({{"{{"}} $labels.reason }}). Check its log for the cause.
{{- if eq .Values.mode "privileged" }}
---
# Injection adds no label or port to a pod, so sidecars are discovered by the pod's
# remora.dev/status annotation and by the container name.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-privileged-sidecars, namespace: {{ .Release.Namespace }}, labels: {{ .Values.monitoringLabels | default dict | toJson }} }
spec:
  namespaceSelector: {any: true}
  selector: {}
  podMetricsEndpoints:
  - interval: 15s
    params: {exemplars: ["true"]}
    relabelings:
    - action: keep
      sourceLabels: [__meta_kubernetes_pod_annotationpresent_remora_dev_status, __meta_kubernetes_pod_container_name]
      regex: true;remora
    # Skip pods with hostNetwork, whose sidecars do not listen on the metrics port.
    - {action: dropequal, sourceLabels: [__meta_kubernetes_pod_ip], targetLabel: __meta_kubernetes_pod_host_ip}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([^:]+)', replacement: '$1:9440', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9440', targetLabel: __address__}
    # The status annotation has the port of a sidecar whose pod needs 9440 itself.
    - sourceLabels: [__address__, __meta_kubernetes_pod_annotation_remora_dev_status]
      regex: '(.*):9440;.*"port":(\d+).*'
      replacement: '$1:$2'
      targetLabel: __address__
    - {replacement: remora-sidecar, targetLabel: job}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: remora-dashboard, namespace: {{ .Release.Namespace }}, labels: {grafana_dashboard: "1"}}
data:
  remora.json: |
    {
      "uid": "remora-volume", "title": "Remora volume", "schemaVersion": 39, "graphTooltip": 1,
      "refresh": "30s", "time": {"from": "now-1h", "to": "now"},
      "templating": {"list": [
        {"name": "source", "type": "datasource", "query": "prometheus"},
        {"name": "namespace", "type": "query", "datasource": {"type": "prometheus", "uid": "$source"}, "refresh": 2, "sort": 1, "query": "label_values(remora_volume_size_bytes, namespace)"},
        {"name": "volume", "type": "query", "datasource": {"type": "prometheus", "uid": "$source"}, "refresh": 2, "sort": 1, "query": "label_values(remora_volume_size_bytes{namespace=\"$namespace\"}, volume)"}
      ]},
      "panels": [
        {
          "id": 1, "title": "fsync latency", "type": "timeseries", "gridPos": {"x": 0, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "p50", "expr": "histogram_quantile(0.5, sum by (le) (rate(remora_fuse_request_duration_seconds_bucket{namespace=\"$namespace\",volume=\"$volume\",op=\"fsync\"}[$__rate_interval])))"},
            {"refId": "B", "legendFormat": "p99", "exemplar": true, "expr": "histogram_quantile(0.99, sum by (le) (rate(remora_fuse_request_duration_seconds_bucket{namespace=\"$namespace\",volume=\"$volume\",op=\"fsync\"}[$__rate_interval])))"}
          ]
        },
        {
          "id": 2, "title": "Wait time per second, by cause", "type": "timeseries", "gridPos": {"x": 8, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "none", "min": 0, "custom": {"stacking": {"mode": "normal"}, "fillOpacity": 60}}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}waited_for}}", "expr": "sum by (waited_for) (rate(remora_fuse_wait_seconds_total{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 3, "title": "Age of the oldest in-flight request", "type": "timeseries", "gridPos": {"x": 16, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "age", "expr": "max(remora_fuse_oldest_request_seconds{namespace=\"$namespace\",volume=\"$volume\"})"}
          ]
        },
        {
          "id": 4, "title": "Request rate", "type": "timeseries", "gridPos": {"x": 0, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "reqps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}op}}", "expr": "sum by (op) (rate(remora_fuse_request_duration_seconds_count{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 5, "title": "Throughput", "type": "timeseries", "gridPos": {"x": 8, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}op}}", "expr": "sum by (op) (rate(remora_fuse_request_bytes_total{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"},
            {"refId": "B", "legendFormat": "fetched from {{"{{"}}node}}", "expr": "sum by (node) (rate(remora_fetch_bytes_total{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 6, "title": "Error rate, including expected errors such as ENOENT", "type": "timeseries", "gridPos": {"x": 16, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "reqps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}op}} {{"{{"}}errno}}", "expr": "sum by (op, errno) (rate(remora_fuse_request_errors_total{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 7, "title": "Replication latency by peer, p99", "type": "timeseries", "gridPos": {"x": 0, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}node}}", "expr": "histogram_quantile(0.99, sum by (node, le) (rate(remora_replicate_duration_seconds_bucket{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval])))"},
            {"refId": "B", "legendFormat": "disk of {{"{{"}}node}}", "expr": "histogram_quantile(0.99, sum by (node, le) (rate(remora_replicate_peer_sync_seconds_bucket{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval])))"}
          ]
        },
        {
          "id": 8, "title": "Journal sync latency in the namespace, p99", "type": "timeseries", "gridPos": {"x": 8, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}pod}} {{"{{"}}disk}}", "expr": "histogram_quantile(0.99, sum by (pod, disk, le) (rate(remora_journal_sync_duration_seconds_bucket{namespace=\"$namespace\"}[$__rate_interval])))"}
          ]
        },
        {
          "id": 9, "title": "Replicas", "type": "timeseries", "gridPos": {"x": 16, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "none", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "in sync", "expr": "sum(remora_replica_in_sync{namespace=\"$namespace\",volume=\"$volume\"})"},
            {"refId": "B", "legendFormat": "leaders", "expr": "sum(remora_replica_leads{namespace=\"$namespace\",volume=\"$volume\"})"}
          ]
        },
        {
          "id": 10, "title": "Space usage", "type": "timeseries", "gridPos": {"x": 0, "y": 24, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "used", "expr": "max(remora_volume_used_bytes{namespace=\"$namespace\",volume=\"$volume\"})"},
            {"refId": "B", "legendFormat": "size", "expr": "max(remora_volume_size_bytes{namespace=\"$namespace\",volume=\"$volume\"})"}
          ]
        },
        {
          "id": 11, "title": "Read and write latency, p99", "type": "timeseries", "gridPos": {"x": 8, "y": 24, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}op}}", "exemplar": true, "expr": "histogram_quantile(0.99, sum by (op, le) (rate(remora_fuse_request_duration_seconds_bucket{namespace=\"$namespace\",volume=\"$volume\",op=~\"read|write\"}[$__rate_interval])))"}
          ]
        },
        {
          "id": 12, "title": "Trace spans in the namespace", "type": "timeseries", "gridPos": {"x": 16, "y": 24, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "cps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "exported", "expr": "sum by (namespace) (rate(remora_trace_spans_exported_total{namespace=\"$namespace\"}[$__rate_interval]))"},
            {"refId": "B", "legendFormat": "dropped: {{"{{"}}reason}}", "expr": "sum by (reason) (rate(remora_trace_spans_dropped_total{namespace=\"$namespace\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 13, "title": "Request time by directory", "type": "timeseries", "gridPos": {"x": 0, "y": 32, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}directory}}", "expr": "sum by (directory) (rate(remora_directory_request_duration_seconds_sum{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 14, "title": "Throughput by directory", "type": "timeseries", "gridPos": {"x": 8, "y": 32, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}op}} {{"{{"}}directory}}", "expr": "sum by (directory, op) (rate(remora_directory_request_size_bytes_sum{namespace=\"$namespace\",volume=\"$volume\"}[$__rate_interval]))"}
          ]
        },
        {
          "id": 15, "title": "Sidecar CPU stalls", "type": "timeseries", "gridPos": {"x": 16, "y": 32, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0}, "overrides": []},
          "targets": [
            {"refId": "A", "legendFormat": "{{"{{"}}pod}}", "expr": "sum by (pod) (rate(remora_cpu_stall_seconds_total{namespace=\"$namespace\"}[$__rate_interval]))"}
          ]
        }
      ]
    }
  remora-cluster.json: |
    {
      "uid": "remora-cluster", "title": "Remora cluster", "schemaVersion": 39, "graphTooltip": 1,
      "refresh": "1m", "time": {"from": "now-24h", "to": "now"},
      "templating": {"list": [{"name": "source", "type": "datasource", "query": "prometheus"}]},
      "panels": [
        {
          "id": 1, "title": "Volumes by state", "type": "timeseries", "gridPos": {"x": 0, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "short", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}state}}", "expr": "max by (state) (remora_controller_volumes)"}]
        },
        {
          "id": 2, "title": "Free space of disks", "type": "timeseries", "gridPos": {"x": 8, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}pod}} {{"{{"}}path}}", "expr": "bottomk(10, remora_node_data_disk_available_bytes)"}]
        },
        {
          "id": 3, "title": "Promised space of disks", "type": "timeseries", "gridPos": {"x": 16, "y": 0, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}pod}} {{"{{"}}path}}", "expr": "topk(10, remora_node_data_disk_committed_bytes)"}]
        },
        {
          "id": 4, "title": "Used space by namespace", "type": "timeseries", "gridPos": {"x": 0, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}namespace}}", "expr": "topk(10, sum by (namespace) (max by (namespace, volume) (remora_volume_used_bytes)))"}]
        },
        {
          "id": 5, "title": "Use of budgets", "type": "timeseries", "gridPos": {"x": 8, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}tenant}}", "expr": "topk(10, max by (tenant) (remora_controller_budget_used_bytes / remora_controller_budget_bytes))"}]
        },
        {
          "id": 6, "title": "Oldest recovery points", "type": "timeseries", "gridPos": {"x": 16, "y": 8, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}tenant}}/{{"{{"}}volume}}", "expr": "topk(10, time() - (max by (tenant, volume) (remora_controller_volume_recovery_point_timestamp_seconds) > 0))"}]
        },
        {
          "id": 7, "title": "Requests by namespace", "type": "timeseries", "gridPos": {"x": 0, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "ops", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}namespace}}", "expr": "topk(10, sum by (namespace) (rate(remora_fuse_request_duration_seconds_count[$__rate_interval])))"}]
        },
        {
          "id": 8, "title": "Wait time per second, by cause", "type": "timeseries", "gridPos": {"x": 8, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}waited_for}}", "expr": "sum by (waited_for) (rate(remora_fuse_wait_seconds_total[$__rate_interval]))"}]
        },
        {
          "id": 9, "title": "Slowest volumes: p99 of fsync", "type": "timeseries", "gridPos": {"x": 16, "y": 16, "w": 8, "h": 8},
          "datasource": {"type": "prometheus", "uid": "$source"}, "fieldConfig": {"defaults": {"unit": "s", "min": 0}, "overrides": []},
          "targets": [{"refId": "A", "legendFormat": "{{"{{"}}namespace}}/{{"{{"}}volume}}", "expr": "topk(10, histogram_quantile(0.99, sum by (namespace, volume, le) (rate(remora_fuse_request_duration_seconds_bucket{op=\"fsync\"}[$__rate_interval]))) > 0)"}]
        }
      ]
    }
{{- end }}
