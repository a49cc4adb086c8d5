package reports

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

func replica(state string, written int64) []health.Replica {
	return []health.Replica{{Volume: "u1", ID: "a1", State: state, Written: written}}
}

func TestActivityFollowsFromConsecutiveReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := &Store{}, &Process{Tenant: "shop"}
		next := func(written, background int64) Report {
			time.Sleep(health.Every)
			s.Put(p, health.Process{Replicas: replica(report.InSync, written), Background: background})
			return s.All()[p]
		}
		require.False(t, next(1000, 10).Working, "the first report has nothing to compare with")
		r := next(5000, 20)
		require.Equal(t, map[string]float64{"a1": 2000}, r.Rates)
		require.True(t, r.Working)
		r = next(0, 20)
		require.Empty(t, r.Rates, "a reopened replica counts from zero")
		require.True(t, r.Working, "one batch can outlast an interval")
		require.True(t, next(0, 20).Working)
		require.False(t, next(0, 20).Working)
	})
}

func TestMergeTakesTheNewestReportAndTrustsOnlyKeepers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{}
		silent := func(d time.Duration) map[string]time.Duration { return map[string]time.Duration{"n2": d} }
		remote := map[string]health.Usage{"u2": {Bytes: 100, UsedBytes: 7}}
		s.Put(&Process{Tenant: "bank", Keeper: true}, health.Process{Silent: silent(time.Hour)})
		s.Put(&Process{Tenant: "shop", Keeper: true}, health.Process{Replicas: replica(report.Syncing, 1), Silent: silent(time.Minute)})
		time.Sleep(time.Second)
		s.Put(&Process{Tenant: "shop"}, health.Process{Replicas: replica(report.InSync, 1), Silent: silent(0), Remote: remote})
		n := s.Merge()
		require.Equal(t, replica(report.InSync, 0)[0], n.Replica("u1", "a1"))
		require.Equal(t, silent(time.Minute), n.Silent)
		require.Equal(t, remote, n.Remote)

		time.Sleep(health.Expiry + time.Second)
		require.Empty(t, s.Merge().Replicas)
	})
}
