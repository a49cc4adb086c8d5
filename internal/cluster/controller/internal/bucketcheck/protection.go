package bucketcheck

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
)

// protectionEvery is long, because each check leaves an old version and denied requests in the
// store's audit log.
const protectionEvery = time.Hour

// NewProtectionMetric creates the gauge of Config.Protection, and registers it with r.
func NewProtectionMetric(r prometheus.Registerer) *prometheus.GaugeVec {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_bucket_protection",
		Help: "1 for the state of a VolumeClass's bucket: protected, unprotected or unknown."}, []string{"class", "state"})
	r.MustRegister(g)
	return g
}

// protection is the outcome of a check of a bucket's protection.
type protection struct {
	bucket.Protection
	of   v1alpha1.BucketSpec
	next time.Time // when to check again; zero after a failure
}

// protectionOf returns the last result for a class, unless that was for another bucket.
func (r *checker) protectionOf(class string, current v1alpha1.BucketSpec) protection {
	stored, _ := r.protections.Load(class)
	if last, ok := stored.(protection); ok && last.of == current {
		return last
	}
	return protection{State: bucket.ProtectionUnknown, Detail: "it has not been checked yet"}
}

// checkProtection checks a usable bucket if that is due, and records an event if it has become unprotected.
func (r *checker) checkProtection(ctx context.Context, class string, spec v1alpha1.BucketSpec, end bucket.Endpoint) {
	last := r.protectionOf(class, spec)
	if time.Now().Before(last.next) {
		return
	}
	now := protection{of: spec}
	if spec.Local {
		now.Protection = bucket.Protection{State: bucket.Unprotected, Detail: "the local bucket has no versioning",
			Fix: "use a class with spec.bucket.url"}
	} else {
		limited, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		var err error
		if now.Protection, err = bucket.CheckProtection(limited, end); err == nil {
			now.next = time.Now().Add(protectionEvery)
		}
	}
	r.protections.Store(class, now)
	if now.State == bucket.Unprotected && last.State != bucket.Unprotected {
		r.Record(ctx, class, rules.Event{Warning: true, Reason: "BucketUnprotected", Message: now.message()})
	}
}

func (p protection) message() string {
	if p.Fix == "" {
		return p.Detail
	}
	return p.Detail + "; fix: " + p.Fix
}

func (p protection) condition() metav1.Condition {
	switch p.State {
	case bucket.Protected:
		return metav1.Condition{Status: metav1.ConditionTrue, Reason: "BucketProtected", Message: p.message()}
	case bucket.Unprotected:
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: "BucketUnprotected", Message: p.message()}
	}
	return metav1.Condition{Status: metav1.ConditionUnknown, Reason: "BucketProtectionUnknown", Message: p.message()}
}
