package snapshots

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume/health"
)

const (
	checkEvery = time.Minute
	// checkPatience outlasts a keeper that is being replaced.
	checkTimeout = 10 * time.Second
)

// bucketCheck is what was checked last, and when. Its one worker has it.
type bucketCheck struct {
	buckets map[string]v1alpha1.BucketSpec
	at      time.Time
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

// checkBuckets tries the bucket of each class, so that a mistake does not wait for the first snapshot.
func (r *runner) checkBuckets(ctx context.Context, s *rules.State) error {
	buckets := bucketsOf(s)
	if maps.Equal(buckets, r.checked.buckets) && time.Since(r.checked.at) < checkEvery {
		return nil
	}
	var mu sync.Mutex
	var checks sync.WaitGroup
	problems := map[string]string{}
	for class := range buckets {
		checks.Go(func() {
			problem := r.checkBucket(ctx, class)
			mu.Lock()
			defer mu.Unlock()
			problems[class] = problem
		})
	}
	checks.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.checked = bucketCheck{buckets, time.Now()}
	r.Metrics.bucketUp.Reset()
	for class, problem := range problems {
		if up := r.Metrics.bucketUp.WithLabelValues(class); problem == "" {
			up.Set(1)
		}
	}
	return r.publish(ctx, problems)
}

// checkBucket reads an object that is never there. Before that, a keeper has tried to write.
func (r *runner) checkBucket(ctx context.Context, class string) (problem string) {
	ctx, cancel := context.WithTimeout(ctx, 2*checkTimeout)
	defer cancel()
	b := bucket.New(r.relay(location{r.Namespace, class}), bucket.Config{Patience: checkTimeout})
	_, _, err := b.GetAll(ctx, "check", 1)
	if err == nil || errors.Is(err, bucket.ErrNotFound) {
		return ""
	}
	if inner := errors.Unwrap(err); inner != nil { // without the object's name
		err = inner
	}
	return message(err)
}

// publish writes health.BucketChecks if something has changed, and then tells the classes.
func (r *runner) publish(ctx context.Context, problems map[string]string) error {
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.KeysNamespace, Name: health.BucketChecks}}
	err := client.IgnoreNotFound(r.Cached.Get(ctx, client.ObjectKeyFromObject(m), m))
	before := m.Data
	if err != nil || maps.Equal(before, problems) {
		return err
	}
	m = m.DeepCopy() // it may be the cache's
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
	if r.Cached.Get(ctx, client.ObjectKey{Name: name}, class) == nil { // else it is gone
		r.Record(ctx, class, e)
	}
}
