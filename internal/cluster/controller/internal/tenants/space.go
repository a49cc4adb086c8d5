package tenants

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// A namespace's objects are listed again after a new snapshot, or else after remeasureAfter. Stores charge for
// listings, so each is followed by a pause of measureRest times its duration, up to a minute.
const (
	remeasureAfter = 6 * time.Hour
	measureRest    = 100
	measurePause   = 15 * time.Second // between two searches for namespaces that are due
)

// bucketSpace measures what each namespace stores in the buckets of its volumes' classes.
type bucketSpace struct {
	open func(namespace, class string, cfg bucket.Config) *bucket.Bucket

	mu       sync.Mutex
	measured map[string]measurement // by namespace
}

type measurement struct {
	bytes int64
	at    time.Time
	point time.Time // the newest recovery point at that time
}

// bytes returns the last measurement of a namespace, or 0.
func (b *bucketSpace) bytes(namespace string) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.measured[namespace].bytes
}

// use describes the volumes of a namespace whose classes have buckets.
type use struct {
	classes map[string]string // one for each bucket URL
	point   time.Time
}

func usesOf(volumes []*v1alpha1.VolumeObject, classes map[string]v1alpha1.VolumeClassSpec) map[string]*use {
	all := map[string]*use{}
	for _, o := range volumes {
		url := classes[o.Spec.Class].Bucket.URL
		if url == "" {
			continue
		} else if all[o.Namespace] == nil {
			all[o.Namespace] = &use{classes: map[string]string{}}
		}
		u := all[o.Namespace]
		u.classes[url] = o.Spec.Class
		if point := o.Status.Backup.RecoveryPoint; point.After(u.point) {
			u.point = point.Time
		}
	}
	return all
}

// update measures the namespaces that are due. A namespace keeps its last value while its bucket fails, which
// the class's check reports.
func (b *bucketSpace) update(ctx context.Context, uses map[string]*use) {
	b.mu.Lock()
	maps.DeleteFunc(b.measured, func(namespace string, _ measurement) bool { return uses[namespace] == nil })
	last := maps.Clone(b.measured)
	b.mu.Unlock()
	for namespace, u := range uses {
		began := time.Now()
		if m := last[namespace]; began.Sub(m.at) < remeasureAfter && m.point.Equal(u.point) {
			continue
		}
		if bytes, err := b.measure(ctx, namespace, u); err == nil {
			b.mu.Lock()
			b.measured[namespace] = measurement{bytes, began, u.point}
			b.mu.Unlock()
		}
		if !backoff.Sleep(ctx, min(measureRest*time.Since(began), time.Minute)) {
			return
		}
	}
}

func (b *bucketSpace) measure(ctx context.Context, namespace string, u *use) (bytes int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for _, class := range u.classes {
		once := b.open(namespace, class, bucket.Config{Patience: time.Nanosecond})
		if err := once.List(ctx, pack.Volumes, func(o bucket.Object) { bytes += o.Size }); err != nil {
			return 0, err
		}
	}
	return bytes, nil
}
