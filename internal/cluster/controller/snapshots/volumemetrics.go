package snapshots

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
)

var (
	recoveryPointDesc = prometheus.NewDesc("remora_controller_volume_recovery_point_timestamp_seconds",
		"Time of a volume's newest stored snapshot, or 0 if it has none. Absent for a volume that is read-only, "+
			"is a standby, has no data yet, or has neither a bucket nor a schedule.",
		[]string{"tenant", "volume", "claim"}, nil)
	deadlineDesc = prometheus.NewDesc("remora_controller_volume_snapshot_deadline_timestamp_seconds",
		"Time after which a volume's next scheduled snapshot is overdue. Absent if no schedule covers the volume.",
		[]string{"tenant", "volume", "claim"}, nil)
)

// volumeMetrics is a prometheus.Collector for status.backup of the Volumes in the leader's last pass.
type volumeMetrics struct{ state atomic.Pointer[rules.State] }

// Describe implements prometheus.Collector.
func (*volumeMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- recoveryPointDesc
	ch <- deadlineDesc
}

// Collect implements prometheus.Collector.
func (m *volumeMetrics) Collect(ch chan<- prometheus.Metric) {
	s := m.state.Load()
	if s == nil {
		return
	}
	for _, o := range s.Volumes {
		if !volume.NeedsBackup(o) || !hasBackups(s, o) {
			continue
		}
		gauge := func(desc *prometheus.Desc, seconds int64) {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(seconds), o.Namespace, o.Name, o.Spec.Claim)
		}
		backup := o.Status.Backup
		gauge(recoveryPointDesc, max(backup.RecoveryPoint.Unix(), 0))
		if !backup.Deadline.IsZero() {
			gauge(deadlineDesc, backup.Deadline.Unix())
		}
	}
}
