package snapshots

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// No node has a keeper, so every check fails.
func TestOnlyTheLocalBucketIsCheckedAgainEarly(t *testing.T) {
	for local, want := range map[bool]error{false: nil, true: errLocalBucket} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.Metrics = NewMetrics(prometheus.NewRegistry())
			class := w.State().Classes[shop.class]
			class.Bucket.Local = local
			w.State().Classes[shop.class] = class
			require.ErrorIs(t, w.checkBuckets(t.Context(), 0), want)
		})
	}
}
