# Test cases for "promtool test rules". In each case, the series labeled "bad" fires the alert and
# the series labeled "good" does not.
rule_files: [rules.json]
tests:
- interval: 1m
  input_series:
  - {series: 'remora_volume_blocked_seconds{volume="bad"}', values: 0 20 80}
  - {series: 'remora_volume_blocked_seconds{volume="good"}', values: 0 1 12}
  - {series: 'remora_controller_blocked_volumes', values: 0 1 1}
  alert_rule_test:
  - alertname: RemoraVolumeBlocked
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, volume: bad}
      exp_annotations: &blocked
        summary: The writes to a volume make no progress. Run kubectl remora doctor, which names the pod, and the link or disk.
    - exp_labels: {severity: critical}
      exp_annotations: *blocked
- interval: 1m
  input_series:
  - {series: 'remora_fuse_oldest_request_seconds{volume="bad"}', values: 0 6 66}
  - {series: 'remora_fuse_oldest_request_seconds{volume="good"}', values: 0 1 6}
  alert_rule_test:
  - alertname: RemoraVolumeHangs
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, volume: bad}
      exp_annotations: {summary: "A request to volume bad is stuck. Check the volume's replicas and the node's disk."}
- interval: 1m
  input_series:
  - {series: 'up{pod="bad",job="remora-sidecar"}', values: 1 0 0 0}
  - {series: 'up{pod="good",job="remora-sidecar"}', values: 1 0 1 0}
  alert_rule_test:
  - alertname: RemoraSidecarSilent
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: warning, pod: bad, job: remora-sidecar}
      exp_annotations: {summary: "The sidecar of pod bad cannot be scraped. Check its log, or that of the node plugin if the pod is one."}
- interval: 1m
  input_series:
  - {series: 'remora_replica_leads{namespace="bad",volume="v",replica="a"}', values: 1 0 0}
  - {series: 'remora_replica_leads{namespace="good",volume="v",replica="a"}', values: 1 0 0}
  - {series: 'remora_replica_leads{namespace="bad",volume="v",replica="b"}', values: 0 0 0}
  - {series: 'remora_replica_leads{namespace="good",volume="v",replica="b"}', values: 0 1 1}
  alert_rule_test:
  - alertname: RemoraVolumeHasNoLeader
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, namespace: bad, volume: v}
      exp_annotations: {summary: "Volume v has no leader, so writes are blocked. A majority of its replicas is unavailable."}
- interval: 2m
  input_series:
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="bad",op="fsync",le="0.004096"}', values: 0+100x740 74000x20}
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="good",op="fsync",le="0.004096"}', values: 0x760}
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="bad",op="fsync",le="0.131072"}', values: 0+100x760}
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="good",op="fsync",le="0.131072"}', values: 0+100x760}
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="bad",op="fsync",le="+Inf"}', values: 0+100x760}
  - {series: 'remora_fuse_request_duration_seconds_bucket{volume="good",op="fsync",le="+Inf"}', values: 0+100x760}
  - {series: 'remora_fuse_wait_seconds_total{volume="bad",op="fsync",waited_for="disk"}', values: 0+1x760}
  - {series: 'remora_fuse_wait_seconds_total{volume="good",op="fsync",waited_for="disk"}', values: 0+50x760}
  - {series: 'remora_fuse_wait_seconds_total{volume="bad",op="fsync",waited_for="peer"}', values: 0+9x760}
  - {series: 'remora_fuse_wait_seconds_total{volume="good",op="fsync",waited_for="peer"}', values: 0x760}
  alert_rule_test:
  - alertname: RemoraVolumeSlow
    eval_time: 25h
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "fsync on volume bad is ten times slower than yesterday. The main cause of waiting is peer."}
- interval: 1m
  input_series:
  - {series: 'remora_volume_copies{volume="bad"}', values: 2x6}
  - {series: 'remora_volume_copies{volume="good"}', values: 3x6}
  - {series: 'remora_volume_desired_copies{volume="bad"}', values: 3x6}
  - {series: 'remora_volume_copies{volume="reduced"}', values: 1x6}
  - {series: 'remora_volume_desired_copies{volume="reduced"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="reduced",replica="a"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="a"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="good",replica="a"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="b"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="good",replica="b"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="c"}', values: 0x6}
  - {series: 'remora_replica_in_sync{volume="good",replica="c"}', values: 1x6}
  alert_rule_test:
  - alertname: RemoraCopyMissing
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "Volume bad is missing a replica and may lose quorum at the next failure."}
- interval: 1m
  input_series: # two of five replicas are lost
  - {series: 'remora_volume_copies{volume="bad"}', values: 3x6}
  - {series: 'remora_volume_desired_copies{volume="bad"}', values: 5x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="a"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="b"}', values: 1x6}
  - {series: 'remora_replica_in_sync{volume="bad",replica="c"}', values: 1x6}
  alert_rule_test:
  - alertname: RemoraCopyMissing
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "Volume bad is missing a replica and may lose quorum at the next failure."}
- interval: 1m
  input_series:
  - {series: 'remora_controller_volumes{state="unavailable"}', values: 0x6 1x6}
  - {series: 'remora_controller_volumes{state="degraded"}', values: 1x13}
  alert_rule_test:
  - {alertname: RemoraVolumeUnavailable, eval_time: 6m}
  - alertname: RemoraVolumeUnavailable
    eval_time: 13m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations: {summary: "A volume has no quorum, or its only replica is down. Run kubectl remora doctor, which names it."}
- interval: 1m
  input_series:
  - {series: 'remora_transport_certificate_expiry_timestamp_seconds{pod="bad"}', values: 700x5}
  - {series: 'remora_transport_certificate_expiry_timestamp_seconds{pod="good"}', values: 3600x5}
  alert_rule_test:
  - alertname: RemoraCertificateEnds
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: critical, pod: bad}
      exp_annotations: {summary: "The certificate of pod bad has not been renewed. Once it expires, the pod cannot connect to other replicas."}
- interval: 1m
  input_series:
  - {series: 'remora_trace_spans_dropped_total{pod="bad",reason="rejected"}', values: 0+9x15}
  - {series: 'remora_trace_spans_dropped_total{pod="good",reason="rejected"}', values: 0 9x15}
  alert_rule_test:
  - alertname: RemoraSpansLost
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: info, pod: bad, reason: rejected}
      exp_annotations: {summary: "Pod bad is dropping trace spans (rejected). Check its log for the cause."}
- interval: 5m
  input_series:
  - {series: 'remora_controller_schedule_last_success_timestamp_seconds{tenant="shop",schedule="bad"}', values: 0x330}
  - {series: 'remora_controller_schedule_last_success_timestamp_seconds{tenant="shop",schedule="good"}', values: 0x290 86400x40}
  alert_rule_test:
  - alertname: RemoraSnapshotsOld
    eval_time: 27h
    exp_alerts:
    - exp_labels: {severity: warning, tenant: shop, schedule: bad}
      exp_annotations: {summary: "Schedule bad has not stored a snapshot for more than a day. For the cause, run kubectl remora snapshot list -n shop."}
- interval: 5m
  input_series:
  - {series: 'remora_controller_volume_recovery_point_timestamp_seconds{tenant="shop",volume="unscheduled"}', values: 0x330}
  - {series: 'remora_controller_volume_recovery_point_timestamp_seconds{tenant="shop",volume="manual"}', values: 1x330}
  - {series: 'remora_controller_volume_recovery_point_timestamp_seconds{tenant="shop",volume="weekly"}', values: 0x330}
  - {series: 'remora_controller_volume_snapshot_deadline_timestamp_seconds{tenant="shop",volume="weekly"}', values: 604800x330}
  - {series: 'remora_controller_volume_snapshot_deadline_timestamp_seconds{tenant="shop",volume="late"}', values: 93600x330}
  alert_rule_test:
  - alertname: RemoraSnapshotOverdue
    eval_time: 27h
    exp_alerts:
    - exp_labels: {severity: warning, tenant: shop, volume: late}
      exp_annotations: {summary: "The scheduled snapshot of volume late is overdue. For the cause, run kubectl remora snapshot coverage -n shop."}
  - alertname: RemoraVolumeNotBackedUp
    eval_time: 27h
    exp_alerts:
    - exp_labels: {severity: info, tenant: shop, volume: unscheduled}
      exp_annotations: {summary: "Volume unscheduled in namespace shop has no snapshot, and no schedule covers it. Set snapshots.schedule in its VolumeClass."}
- interval: 1m
  input_series:
  - {series: 'remora_controller_bucket_up{class="bad"}', values: 0x30}
  - {series: 'remora_controller_bucket_up{class="good"}', values: 1x20 0x10}
  alert_rule_test:
  - alertname: RemoraBucketUnusable
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, class: bad}
      exp_annotations: {summary: "The bucket of class bad is unusable. For the cause, run kubectl remora doctor."}
- interval: 1m
  input_series:
  - {series: 'remora_controller_bucket_move_remaining_bytes{class="bad",state="failing"}', values: 0x30}
  - {series: 'remora_controller_bucket_move_remaining_bytes{class="good",state="copying"}', values: 9x30}
  alert_rule_test:
  - alertname: RemoraBucketMoveFailing
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, class: bad}
      exp_annotations: {summary: "Class bad cannot move to its new bucket. For the cause, run kubectl remora doctor."}
- interval: 1m
  input_series:
  - {series: 'remora_node_data_disk_usable{pod="p",path="/bad"}', values: 0x30}
  - {series: 'remora_node_data_disk_usable{pod="p",path="/good"}', values: 1x23 0x7}
  - {series: 'remora_controller_key_service_up{pod="bad"}', values: 0x30}
  - {series: 'remora_controller_key_service_up{pod="good"}', values: 1x23 0x7}
  - {series: 'remora_controller_misplaced_volumes{reason="bad"}', values: 2x70}
  - {series: 'remora_controller_misplaced_volumes{reason="good"}', values: 0x30 2x40}
  alert_rule_test:
  - alertname: RemoraVolumesMisplaced
    eval_time: 65m
    exp_alerts:
    - exp_labels: {severity: warning, reason: bad}
      exp_annotations: {summary: "Some volumes break a rule of placement (bad). For the volumes, run kubectl remora doctor."}
  - alertname: RemoraDiskUnusable
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, pod: p, path: /bad}
      exp_annotations: {summary: "The disk /bad of node plugin p is unusable. For the cause, run kubectl remora doctor."}
  - alertname: RemoraKeyServiceUnusable
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: critical, pod: bad}
      exp_annotations: {summary: "The key service is unusable, so new volumes and replicas cannot start. For the cause, run kubectl -n remora-system get events."}
- interval: 1m
  input_series:
  - {series: 'remora_bucket_limit_usage_ratio{volume="bad",limit="packs"}', values: 0.6 0.7}
  - {series: 'remora_bucket_limit_usage_ratio{volume="good",limit="packs"}', values: 0.6 0.69}
  alert_rule_test:
  - alertname: RemoraSnapshotLimitNear
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad, limit: packs}
      exp_annotations: {summary: "Volume bad is close to the packs limit of snapshots, above which snapshots and eviction stop. For the fix, see the log of its sidecar."}
- interval: 1m
  input_series:
  - {series: 'remora_bucket_log_shipped_timestamp_seconds{volume="bad"}', values: 1x30}
  - {series: 'remora_bucket_log_shipped_timestamp_seconds{volume="good"}', values: 1x14 900+60x15}
  - {series: 'remora_bucket_log_shipped_timestamp_seconds{volume="deleted"}', values: 0+60x5 stale}
  - {series: 'remora_bucket_log_shipped_timestamp_seconds{volume="restarts",pod="a"}', values: 0+60x3 stale _x4 0x5 stale}
  - {series: 'remora_bucket_log_shipped_timestamp_seconds{volume="restarts",pod="b"}', values: _x20 0x10}
  alert_rule_test:
  - alertname: RemoraLogNotShipped
    eval_time: 25m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "The log of volume bad is not being uploaded to the bucket. Recent writes would be lost if all of the volume's nodes failed."}
    - exp_labels: {severity: warning, volume: restarts}
      exp_annotations: {summary: "The log of volume restarts is not being uploaded to the bucket. Recent writes would be lost if all of the volume's nodes failed."}
- interval: 1m
  input_series:
  - {series: 'remora_volume_filesystem_used_bytes{volume="good"}', values: 79x3}
  - {series: 'remora_volume_filesystem_size_bytes{volume="good"}', values: 100x3}
  - {series: 'remora_volume_filesystem_used_bytes{volume="filling"}', values: 80x3}
  - {series: 'remora_volume_filesystem_size_bytes{volume="filling"}', values: 100x3}
  - {series: 'remora_volume_filesystem_used_bytes{volume="bad"}', values: 95x3}
  - {series: 'remora_volume_filesystem_size_bytes{volume="bad"}', values: 100x3}
  alert_rule_test:
  - alertname: RemoraVolumeFillingUp
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, volume: filling}
      exp_annotations: {summary: "Volume filling uses at least 80% of its bytes. Remove files that are not needed, or increase its size."}
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "Volume bad uses at least 80% of its bytes. Remove files that are not needed, or increase its size."}
  - alertname: RemoraVolumeAlmostFull
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, volume: bad}
      exp_annotations: {summary: "Volume bad uses at least 95% of its bytes. Remove files that are not needed, or increase its size."}
- interval: 1m
  input_series:
  - {series: 'remora_volume_filesystem_used_inodes{volume="good"}', values: 79x3}
  - {series: 'remora_volume_filesystem_inodes{volume="good"}', values: 100x3}
  - {series: 'remora_volume_filesystem_used_inodes{volume="filling"}', values: 80x3}
  - {series: 'remora_volume_filesystem_inodes{volume="filling"}', values: 100x3}
  - {series: 'remora_volume_filesystem_used_inodes{volume="bad"}', values: 95x3}
  - {series: 'remora_volume_filesystem_inodes{volume="bad"}', values: 100x3}
  alert_rule_test:
  - alertname: RemoraVolumeInodesFillingUp
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, volume: filling}
      exp_annotations: {summary: "Volume filling uses at least 80% of its inodes. Remove files that are not needed, or increase its size."}
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "Volume bad uses at least 80% of its inodes. Remove files that are not needed, or increase its size."}
  - alertname: RemoraVolumeInodesAlmostFull
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, volume: bad}
      exp_annotations: {summary: "Volume bad uses at least 95% of its inodes. Remove files that are not needed, or increase its size."}
- interval: 4m # "good" is a block volume whose deleted files are not trimmed yet; "raw" has no file system
  input_series:
  - {series: 'remora_volume_filesystem_used_bytes{volume="bad"}', values: 40+0.3x95}
  - {series: 'remora_volume_filesystem_size_bytes{volume="bad"}', values: 100x95}
  - {series: 'remora_volume_filesystem_used_bytes{volume="good"}', values: 10x95}
  - {series: 'remora_volume_filesystem_size_bytes{volume="good"}', values: 100x95}
  - {series: 'remora_volume_used_bytes{volume="good"}', values: 40+0.3x95}
  - {series: 'remora_volume_size_bytes{volume="good"}', values: 100x95}
  - {series: 'remora_volume_used_bytes{volume="raw"}', values: 40+0.3x95}
  - {series: 'remora_volume_size_bytes{volume="raw"}', values: 100x95}
  alert_rule_test:
  - alertname: RemoraVolumeFullSoon
    eval_time: 6h
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "At the current growth rate, volume bad will be full within a day."}
- interval: 1m
  input_series:
  - {series: 'remora_standby_lag_seconds{claim="bad"}', values: 0+60x10}
  - {series: 'remora_standby_lag_seconds{claim="good"}', values: 0+60x3 5x7}
  - {series: 'remora_standby_role{claim="bad", role="Superseded"}', values: 1x10}
  - {series: 'remora_standby_role{claim="good", role="Standby"}', values: 1x10}
  alert_rule_test:
  - alertname: RemoraStandbyBehind
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, claim: bad}
      exp_annotations: {summary: "The standby bad is more than two minutes behind. Its active site is down, cannot ship its log, or has no pod."}
  - alertname: RemoraVolumeSuperseded
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, claim: bad, role: Superseded}
      exp_annotations: {summary: "Another site has taken over bad. This site neither serves nor follows it until it is demoted."}
- interval: 5m
  input_series:
  - {series: 'remora_bucket_lost_packs_total{volume="bad"}', values: 0x10 2x10}
  - {series: 'remora_bucket_lost_packs_total{volume="good"}', values: 3x20}
  - {series: 'remora_bucket_unrepaired_packs{volume="bad"}', values: 2x20}
  - {series: 'remora_bucket_unrepaired_packs{volume="good"}', values: 0x15 1x5}
  - {series: 'remora_bucket_scrub_stalled{volume="bad"}', values: 1x80}
  - {series: 'remora_bucket_scrub_stalled{volume="good"}', values: 0x60 1x20}
  alert_rule_test:
  - alertname: RemoraBucketScrubStalled
    eval_time: 390m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "The verification of the packs of volume bad does not complete. For the cause, run kubectl remora doctor."}
  - alertname: RemoraPacksLost
    eval_time: 90m
    exp_alerts:
    - exp_labels: {severity: warning, volume: bad}
      exp_annotations: {summary: "Packs of volume bad are missing or corrupt in the bucket. For the affected snapshots, run kubectl remora doctor."}
  - alertname: RemoraSnapshotUsesLostPacks
    eval_time: 90m
    exp_alerts:
    - exp_labels: {severity: critical, volume: bad}
      exp_annotations: {summary: "The newest snapshot of volume bad cannot be restored completely. For the fix, run kubectl remora doctor."}
- interval: 1m
  input_series:
  - {series: 'remora_node_data_disk_available_bytes{pod="bad",path="/a"}', values: 1e10-1e7x60}
  - {series: 'remora_node_data_disk_available_bytes{pod="good",path="/a"}', values: 1e10-1e6x60}
  - {series: 'remora_node_data_disk_committed_bytes{pod="bad",path="/a"}', values: 1x60}
  - {series: 'remora_node_data_disk_committed_bytes{pod="good",path="/a"}', values: 1x60}
  alert_rule_test:
  - alertname: RemoraDiskFillingUp
    eval_time: 40m
    exp_alerts:
    - exp_labels: {severity: warning, pod: bad, path: /a}
      exp_annotations: {summary: "The disk /a of node plugin bad is full, or will be within a day. Run kubectl remora capacity."}
- interval: 1m
  input_series:
  - {series: 'remora_node_data_disk_usable', values: 1x20}
  - {series: 'remora_controller_leader', values: 1x9 0x9}
  - {series: 'up{job="remora-webhook"}', values: 1x9 0x9}
  alert_rule_test:
  - {alertname: RemoraControllerDown, eval_time: 9m}
  - {alertname: RemoraWebhookDown, eval_time: 9m}
  - alertname: RemoraControllerDown
    eval_time: 16m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations: {summary: "No controller is the leader, so new volumes and failovers wait. Run kubectl remora doctor."}
  - alertname: RemoraWebhookDown
    eval_time: 16m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations: {summary: "No webhook pod responds, so pods with volumes cannot be created. Run kubectl remora doctor."}
