package snapshots

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume/health"
)

const (
	checkEvery = time.Minute
	// checkTimeout is long enough to ride out the replacement of a keeper.
	checkTimeout = 10 * time.Second
)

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
func (r *runner) checkBuckets(ctx context.Context, _ settingsKey) error {
	var mu sync.Mutex
	var checks panics.Group
	problems, buckets := map[string]string{}, bucketsOf(r.State())
	for class := range buckets {
		checks.Go(func() error {
			problem := r.checkBucket(ctx, class)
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
	r.Metrics.bucketUp.Reset()
	var retry error
	for class, problem := range problems {
		if up := r.Metrics.bucketUp.WithLabelValues(class); problem == "" {
			up.Set(1)
		} else if buckets[class].Local {
			retry = fmt.Errorf("%w: %s", errLocalBucket, problem)
		}
	}
	return errors.Join(r.publish(ctx, problems), retry)
}

// checkBucket reads an object that never exists. This also tests writes, because the keeper checks
// a bucket by writing to it before first use.
func (r *runner) checkBucket(ctx context.Context, class string) (problem string) {
	ctx, cancel := context.WithTimeout(ctx, 2*checkTimeout)
	defer cancel()
	b := bucket.New(r.relay(location{r.Namespace, class}), bucket.Config{Patience: checkTimeout})
	_, _, err := b.GetAll(ctx, "check", 1)
	if err == nil || errors.Is(err, bucket.ErrNotFound) {
		return ""
	}
	if inner := errors.Unwrap(err); inner != nil { // strip the object's name from the message
		err = inner
	}
	return message(err)
}

// publish updates the ConfigMap health.BucketChecks if a result has changed, and then records
// events on the affected classes.
func (r *runner) publish(ctx context.Context, problems map[string]string) error {
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.KeysNamespace, Name: health.BucketChecks}}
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
	for class, problem := range problems {
		if problem != "" && before[class] == "" {
			r.recordClassEvent(ctx, class, rules.Event{Warning: true, Reason: "BucketUnusable", Message: problem})
		} else if problem == "" && before[class] != "" {
			r.recordClassEvent(ctx, class, rules.Event{Reason: "BucketUsable", Message: "the class's bucket is usable again"})
		}
	}
	return nil
}

func (r *runner) recordClassEvent(ctx context.Context, name string, e rules.Event) {
	class := &unstructured.Unstructured{}
	class.SetAPIVersion(v1alpha1.APIVersion)
	class.SetKind(v1alpha1.KindVolumeClass)
	if r.Cached.Get(ctx, client.ObjectKey{Name: name}, class) == nil { // a deleted class gets no event
		r.Record(ctx, class, e)
	}
}
