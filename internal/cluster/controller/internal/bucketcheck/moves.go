package bucketcheck

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/panics"
)

// NewMoveMetric creates the gauge of Config.Remaining, and registers it with r.
func NewMoveMetric(r prometheus.Registerer) *prometheus.GaugeVec {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_bucket_move_remaining_bytes",
		Help: "Bytes left to copy for a VolumeClass that is moving to another bucket. The state is copying or failing."},
		[]string{"class", "state"})
	r.MustRegister(g)
	return g
}

// bucketStatus returns the next status.bucket of a class. usable is the result of the check of the bucket in use.
// A URL is recorded only once it has worked, so that a class never has to leave a mistyped one.
func (r *checker) bucketStatus(class string, b rules.ClassBucket, usable bool) v1alpha1.BucketStatus {
	s := b.Status
	switch {
	case b.Wanted.URL == "":
		return v1alpha1.BucketStatus{}
	case b.Leaving():
		s.Move = r.Progress(class, b.Wanted.URL)
		state := "copying"
		if s.Move.Problem != "" {
			state = "failing"
		}
		r.Remaining.WithLabelValues(class, state).Set(float64(s.Move.TotalBytes - s.Move.CopiedBytes))
		return s
	case usable:
		s.URL, s.Secret, s.Identity = b.Wanted.URL, b.Wanted.Secret, b.Wanted.Identity
	}
	s.Paused, s.Move = false, v1alpha1.BucketMove{}
	return s
}

// movingCondition is Ready of a class that does not use its spec.bucket yet.
func movingCondition(s v1alpha1.BucketStatus) metav1.Condition {
	if s.Move.Problem != "" {
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: "BucketMoveFailed",
			Message: fmt.Sprintf("backups still go to %s: %s", s.URL, s.Move.Problem)}
	}
	return metav1.Condition{Status: metav1.ConditionFalse, Reason: "BucketMoving",
		Message: fmt.Sprintf("backups still go to %s, which is being copied to %s", s.URL, s.Move.To)}
}

// refreshKeepers has the keepers drop their cached settings of a class that has changed, so that the check
// tests the new ones. A keeper that does not respond rereads the class by itself.
func (r *checker) refreshKeepers(ctx context.Context, class string, current v1alpha1.BucketSpec) {
	stored, _ := r.results.Load(class)
	if last, checked := stored.(result); checked && last.of == current {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var requests panics.Group
	for name, n := range r.State().Nodes {
		if n.Report != nil && n.Report.Keeper {
			requests.Go(func() error {
				_, err := r.Access.Refresh(ctx, name, class)
				return err
			})
		}
	}
	_ = requests.Wait()
}
