// Package bucketcheck tests the bucket of each VolumeClass, and publishes the result as a metric, as
// events and in the status of the class.
package bucketcheck

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume/health"
)

const (
	checkEvery = time.Minute
	// checkTimeout is long enough to ride out the replacement of a keeper.
	checkTimeout = 10 * time.Second
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live       client.Client
	Cached     client.Reader
	Access     *access.Client
	State      func() *rules.State // the latest state of the cluster, read-only
	Record     func(ctx context.Context, class string, e rules.Event)
	Up         *prometheus.GaugeVec // from NewMetric
	Protection *prometheus.GaugeVec // from NewProtectionMetric
	Remaining  *prometheus.GaugeVec // from NewMoveMetric
	// Progress returns the state of a class's move to the bucket at url.
	Progress func(class, url string) v1alpha1.BucketMove
}

// NewMetric creates the gauge of Config.Up, and registers it with r.
func NewMetric(r prometheus.Registerer) *prometheus.GaugeVec {
	up := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_bucket_up",
		Help: "1 if the bucket of a VolumeClass passed its last check, otherwise 0."}, []string{"class"})
	r.MustRegister(up)
	return up
}

type checker struct {
	Config
	results     sync.Map // class name to result
	protections sync.Map // class name to protection
}

// result is the outcome of a check. problem is empty if the bucket is usable.
type result struct {
	of      v1alpha1.BucketSpec
	problem string
}

// AddLoops adds the loops that check the buckets and update the classes.
func AddLoops(set *loops.Set, cfg Config) {
	r := &checker{Config: cfg}
	loops.NewTrigger(set, bucketSettings).Poll("bucket-check", 1, checkEvery, r.checkBuckets)
	always := func(*rules.State) map[allClasses]bool { return map[allClasses]bool{{}: true} }
	loops.NewTrigger(set, always).Poll("class-status", 1, statusEvery, r.updateClasses)
}

var errLocalBucket = errors.New("the local bucket is unusable")

// settingsKey identifies the bucket settings of all classes, so that a change triggers a check.
type settingsKey uint32

func bucketSettings(s *rules.State) map[settingsKey]bool {
	return map[settingsKey]bool{settingsKey(crc32.ChecksumIEEE(fmt.Append(nil, bucketsOf(s)))): true}
}

func bucketsOf(s *rules.State) map[string]v1alpha1.BucketSpec {
	buckets := map[string]v1alpha1.BucketSpec{}
	for name, class := range s.Classes {
		if class.Bucket.URL != "" {
			buckets[name] = class.Bucket
		}
	}
	return buckets
}

// checkBuckets tests the bucket of each class, so that a misconfiguration is found before the first
// snapshot. It fails if the local bucket is unusable, so that it is retried within seconds: that bucket
// always starts after the controller, because it needs a volume.
func (r *checker) checkBuckets(ctx context.Context, _ settingsKey) error {
	var mu sync.Mutex
	var checks panics.Group
	problems, buckets := map[string]string{}, bucketsOf(r.State())
	for class := range buckets {
		checks.Go(func() error {
			r.refreshKeepers(ctx, class, buckets[class])
			problem := r.checkBucket(ctx, class)
			if problem == "" {
				r.checkProtection(ctx, class, buckets[class], r.Access.Store(class))
			}
			mu.Lock()
			defer mu.Unlock()
			problems[class] = problem
			return nil
		})
	}
	_ = checks.Wait() // the failures are in problems
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.Up.Reset()
	r.Protection.Reset()
	var retry error
	for class, problem := range problems {
		r.results.Store(class, result{buckets[class], problem})
		r.Protection.WithLabelValues(class, string(r.protectionOf(class, buckets[class]).State)).Set(1)
		if up := r.Up.WithLabelValues(class); problem == "" {
			up.Set(1)
		} else if buckets[class].Local {
			retry = fmt.Errorf("%w: %s", errLocalBucket, problem)
		}
	}
	return errors.Join(r.publish(ctx, problems), retry)
}

// checkBucket reads an object that never exists. This also tests writes, because the keeper checks
// a bucket by writing to it before first use.
func (r *checker) checkBucket(ctx context.Context, class string) (problem string) {
	ctx, cancel := context.WithTimeout(ctx, 2*checkTimeout)
	defer cancel()
	b := r.Access.Bucket(r.Access.Namespace, class, bucket.Config{Patience: checkTimeout})
	_, _, err := b.GetAll(ctx, "check", 1)
	if err == nil || errors.Is(err, bucket.ErrNotFound) {
		return ""
	}
	if inner := errors.Unwrap(err); inner != nil { // strip the object's name from the message
		err = inner
	}
	return rules.OneLine(err)
}

// publish updates the ConfigMap health.BucketChecks if a result has changed, and then records
// events on the affected classes.
func (r *checker) publish(ctx context.Context, problems map[string]string) error {
	m := &corev1.ConfigMap{Namespace: v1alpha1.KeysNamespace, Name: health.BucketChecks}
	err := client.IgnoreNotFound(r.Cached.Get(ctx, client.ObjectKeyFromObject(m), m))
	before := m.Data
	if err != nil || maps.Equal(before, problems) {
		return err
	}
	m = m.DeepCopy() // the object may belong to the cache
	if m.Data = problems; m.UID == "" {
		err = r.Live.Create(ctx, m)
	} else {
		err = r.Live.Update(ctx, m)
	}
	if err != nil {
		return fmt.Errorf("publish the bucket check results: %w", err)
	}
	for _, class := range slices.Sorted(maps.Keys(problems)) {
		if problem := problems[class]; problem != "" && before[class] == "" {
			r.Record(ctx, class, rules.Event{Warning: true, Reason: "BucketUnusable", Message: problem})
		} else if problem == "" && before[class] != "" {
			r.Record(ctx, class, rules.Event{Reason: "BucketUsable", Message: "the class's bucket is usable again"})
		}
	}
	return nil
}
