package tenants

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume/volumetest"
)

// listing is a bucket whose only object has the given size.
type listing struct {
	bucket.Endpoint
	size int64
}

func (l *listing) List(context.Context, string, string) ([]bucket.Object, string, error) {
	return []bucket.Object{{Size: l.size}}, "", nil
}

func TestBucketSpaceIsMeasuredOnlyWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, o := &listing{size: 5}, volumetest.Ready("db", "n1")
		b := bucketSpace{measured: map[string]measurement{},
			open: func(_, _ string, cfg bucket.Config) *bucket.Bucket { return bucket.New(store, cfg) }}
		var class v1alpha1.VolumeClassSpec
		class.Bucket.URL = "s3://b"
		measure := func() int64 {
			b.update(t.Context(), usesOf([]*v1alpha1.VolumeObject{o, o}, map[string]v1alpha1.VolumeClassSpec{o.Spec.Class: class}))
			bytes := b.bytes(o.Namespace)
			store.size++
			return bytes
		}
		require.EqualValues(t, 5, measure(), "a bucket counts once")
		require.EqualValues(t, 5, measure())
		o.Status.Backup.RecoveryPoint.Time = time.Now().Add(-time.Hour)
		require.EqualValues(t, 7, measure())
		time.Sleep(remeasureAfter)
		require.EqualValues(t, 8, measure())
		class.Bucket.URL = ""
		require.Zero(t, measure())
	})
}
