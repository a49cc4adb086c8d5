# Without the Prometheus Operator, use the content of spec as a Prometheus rule file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: remora, namespace: remora-system}
spec:
  groups:
  - name: remora
    rules:
    - alert: RemoraVolumeHangs
      expr: remora_fuse_oldest_request_seconds > 5
      for: 10s
      labels: {severity: critical}
      annotations:
        summary: A request to volume {{ $labels.volume }} is stuck. Check the volume's replicas and the node's disk.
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
        summary: The sidecar of pod {{ $labels.pod }} cannot be scraped. Check its log, or that of the node plugin if the pod is one.
    - alert: RemoraVolumeHasNoLeader
      expr: sum by (namespace, volume) (remora_replica_leads) == 0
      for: 30s # replicas are scraped at different times
      labels: {severity: critical}
      annotations:
        summary: Volume {{ $labels.volume }} has no leader, so writes are blocked. A majority of its replicas is unavailable.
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
          fsync on volume {{ $labels.volume }} is ten times slower than yesterday.
          {{- range printf `topk(1, sum by (waited_for) (rate(remora_fuse_wait_seconds_total{op="fsync",namespace=%q,volume=%q}[5m])))`
          $labels.namespace $labels.volume | query }} The main cause of waiting is {{ .Labels.waited_for }}.{{ end }}
    - alert: RemoraCopyMissing
      # A replica group has 3 or 5 members, including any witness and any member that lost its disk.
      expr: |
        sum by (namespace, volume) (remora_replica_in_sync)
        < 3 + 2 * (max by (namespace, volume) (remora_volume_desired_copies or remora_volume_copies) > bool 3)
        unless max by (namespace, volume) (remora_volume_desired_copies) == 1
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: Volume {{ $labels.volume }} is missing a replica and may lose quorum at the next failure.
    - alert: RemoraVolumeFullSoon
      expr: |
        predict_linear(remora_volume_filesystem_used_bytes[6h], 86400) > remora_volume_filesystem_size_bytes
        and remora_volume_filesystem_used_bytes > remora_volume_filesystem_size_bytes / 2
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: At the current growth rate, volume {{ $labels.volume }} will be full within a day.
    - alert: RemoraVolumeFillingUp
      expr: remora_volume_filesystem_used_bytes / remora_volume_filesystem_size_bytes >= 0.80
      for: 1m
      labels: {severity: warning}
      annotations:
        summary: Volume {{ $labels.volume }} uses at least 80% of its bytes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeAlmostFull
      expr: remora_volume_filesystem_used_bytes / remora_volume_filesystem_size_bytes >= 0.95
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: Volume {{ $labels.volume }} uses at least 95% of its bytes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeInodesFillingUp
      expr: remora_volume_filesystem_used_inodes / remora_volume_filesystem_inodes >= 0.80
      for: 1m
      labels: {severity: warning}
      annotations:
        summary: Volume {{ $labels.volume }} uses at least 80% of its inodes. Remove files that are not needed, or increase its size.
    - alert: RemoraVolumeInodesAlmostFull
      expr: remora_volume_filesystem_used_inodes / remora_volume_filesystem_inodes >= 0.95
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: Volume {{ $labels.volume }} uses at least 95% of its inodes. Remove files that are not needed, or increase its size.
    - alert: RemoraCertificateEnds
      expr: remora_transport_certificate_expiry_timestamp_seconds - time() < 600
      for: 1m
      labels: {severity: critical}
      annotations:
        summary: The certificate of pod {{ $labels.pod }} has not been renewed. Once it expires, the pod cannot connect to other replicas.
    - alert: RemoraSnapshotsOld
      expr: time() - remora_controller_schedule_last_success_timestamp_seconds > 26 * 3600
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: Schedule {{ $labels.schedule }} has not stored a snapshot for more than a day. For the cause, run kubectl remora snapshot list -n {{ $labels.tenant }}.
    - alert: RemoraSnapshotOverdue
      expr: time() > max by (tenant, volume) (remora_controller_volume_snapshot_deadline_timestamp_seconds)
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The scheduled snapshot of volume {{ $labels.volume }} is overdue. For the cause, run kubectl remora snapshot coverage -n {{ $labels.tenant }}.
    - alert: RemoraVolumeNotBackedUp
      expr: max by (tenant, volume) (remora_controller_volume_recovery_point_timestamp_seconds) == 0 unless on (tenant, volume) remora_controller_volume_snapshot_deadline_timestamp_seconds
      for: 26h
      labels: {severity: info}
      annotations:
        summary: Volume {{ $labels.volume }} in namespace {{ $labels.tenant }} has no snapshot, and no schedule covers it. Set snapshots.schedule in its VolumeClass.
    - alert: RemoraBucketUnusable
      expr: remora_controller_bucket_up == 0
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The bucket of class {{ $labels.class }} is unusable. For the cause, run kubectl remora doctor.
    - alert: RemoraBucketMoveFailing
      expr: count by (class) (last_over_time(remora_controller_bucket_move_remaining_bytes{state="failing"}[2m]))
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: Class {{ $labels.class }} cannot move to its new bucket. For the cause, run kubectl remora doctor.
    - alert: RemoraPacksLost
      expr: increase(remora_bucket_lost_packs_total[6h]) > 0
      labels: {severity: warning}
      annotations:
        summary: Packs of volume {{ $labels.volume }} are missing or corrupt in the bucket. For the affected snapshots, run kubectl remora doctor.
    - alert: RemoraSnapshotUsesLostPacks
      expr: remora_bucket_unrepaired_packs > 0
      for: 1h
      labels: {severity: critical}
      annotations:
        summary: The newest snapshot of volume {{ $labels.volume }} cannot be restored completely. For the fix, run kubectl remora doctor.
    - alert: RemoraBucketScrubStalled
      expr: remora_bucket_scrub_stalled == 1
      for: 6h
      labels: {severity: warning}
      annotations:
        summary: The verification of the packs of volume {{ $labels.volume }} does not complete. For the cause, run kubectl remora doctor.
    - alert: RemoraDiskUnusable
      expr: remora_node_data_disk_usable == 0
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: The disk {{ $labels.path }} of node plugin {{ $labels.pod }} is unusable. For the cause, run kubectl remora doctor.
    - alert: RemoraDiskFillingUp
      expr: |
        (remora_node_data_disk_available_bytes < 2^30 or predict_linear(remora_node_data_disk_available_bytes[6h], 86400) < 0)
        and remora_node_data_disk_committed_bytes > 0
      for: 30m
      labels: {severity: warning}
      annotations:
        summary: The disk {{ $labels.path }} of node plugin {{ $labels.pod }} is full, or will be within a day. Run kubectl remora capacity.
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
        summary: Some volumes break a rule of placement ({{ $labels.reason }}). For the volumes, run kubectl remora doctor.
    - alert: RemoraKeyServiceUnusable
      expr: remora_controller_key_service_up == 0
      for: 2m
      labels: {severity: critical}
      annotations:
        summary: The key service is unusable, so new volumes and replicas cannot start. For the cause, run kubectl -n remora-system get events.
    - alert: RemoraSnapshotLimitNear
      expr: remora_bucket_limit_usage_ratio >= 0.7
      labels: {severity: warning}
      annotations:
        summary: Volume {{ $labels.volume }} is close to the {{ $labels.limit }} limit of snapshots, above which snapshots and eviction stop. For the fix, see the log of its sidecar.
    - alert: RemoraLogNotShipped
      # The range spans the kubelet's longest restart delay, so that restarts do not reset the alert.
      expr: time() - max by (namespace, volume) (max_over_time(remora_bucket_log_shipped_timestamp_seconds[8m])) > 600
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: The log of volume {{ $labels.volume }} is not being uploaded to the bucket. Recent writes would be lost if all of the volume's nodes failed.
    - alert: RemoraStandbyBehind
      expr: remora_standby_lag_seconds > 120
      for: 2m
      labels: {severity: warning}
      annotations:
        summary: The standby {{ $labels.claim }} is more than two minutes behind. Its active site is down, cannot ship its log, or has no pod.
    - alert: RemoraVolumeSuperseded
      expr: remora_standby_role{role="Superseded"} == 1
      labels: {severity: warning}
      annotations:
        summary: Another site has taken over {{ $labels.claim }}. This site neither serves nor follows it until it is demoted.
    - alert: RemoraSpansLost
      expr: rate(remora_trace_spans_dropped_total[5m]) > 0
      for: 10m
      labels: {severity: info}
      annotations:
        summary: Pod {{ $labels.pod }} is dropping trace spans ({{ $labels.reason }}). Check its log for the cause.
