package standby

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

var (
	lagDesc = prometheus.NewDesc("remora_standby_lag_seconds",
		"Time since the newest state that a promotion of a standby can restore; 0 if the volume was released, +Inf if there is none.",
		[]string{"tenant", "claim"}, nil)
	roleDesc = prometheus.NewDesc("remora_standby_role",
		"1 for the role of this cluster in a volume whose class has spec.standby.", []string{"tenant", "claim", "role"}, nil)
)

// Metrics is a prometheus.Collector. It computes the lag at each scrape, so the lag keeps growing if the
// bucket or the API server is unavailable.
type Metrics struct {
	State atomic.Pointer[rules.State] // nil unless this controller is the leader
}

// Describe implements prometheus.Collector.
func (*Metrics) Describe(to chan<- *prometheus.Desc) {
	to <- lagDesc
	to <- roleDesc
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(to chan<- prometheus.Metric) {
	s := cmp.Or(m.State.Load(), &rules.State{})
	for _, o := range s.Volumes {
		role, name := o.Status.Standby.Role, o.Name
		if role == "" {
			continue
		} else if bound := s.Bound[o.Namespace+"/"+o.Spec.Claim]; bound != nil && bound.UID == o.UID {
			name = o.Spec.Claim
		}
		to <- prometheus.MustNewConstMetric(roleDesc, prometheus.GaugeValue, 1, o.Namespace, name, string(role))
		seconds := math.Inf(1)
		if lag, known := o.StandbyLag(time.Now()); known {
			seconds = lag.Seconds()
		}
		if o.IsStandby() {
			to <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, seconds, o.Namespace, name)
		}
	}
}
