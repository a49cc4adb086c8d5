package replication_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
)

// TestMissedElectionKeepsTheStore restarts all replicas cleanly, after one of them has missed an
// election. No log has that election's entries any more, but the replica has all records, so it
// must keep its store and its frozen states. One missed record must still replace the store.
func TestMissedElectionKeepsTheStore(t *testing.T) {
	for name, missesRecord := range map[string]bool{"election": false, "election and record": true} {
		t.Run(name, func(t *testing.T) {
			c, _ := newRetainingTrio(t, 64<<20)
			owner, other, late := c.nodes[1], c.nodes[2], c.nodes[3]
			_, err := late.group.Freeze(t.Context(), func() (store.Label, error) {
				return store.Label{Name: "waiting", Time: time.Now()}, nil
			})
			require.NoError(t, err)
			late.stop()
			if missesRecord {
				owner.file("missed", 5000)
			}
			before := other.group.Status().Committed
			owner.group.HandOver(2)
			for _, n := range []*node{owner, other} {
				n.await("the election's entry", func() bool { s := n.group.Status(); return s.Group.Leader == 2 && s.Applied > before })
			}
			c.agree()
			owner.stop()
			other.stop()

			for _, n := range c.nodes {
				n.start(nil)
			}
			late.await("catching up", func() bool { return late.group.Status().Applied > before && late.group.Filled() })
			require.Equal(t, missesRecord, late.group.Status().Replaced)
			if missesRecord {
				return
			}
			late.crash()
			late.start(nil)
			require.False(t, late.group.Status().Replaced)
			require.Len(t, late.group.Store().Frozen(), 1)
			late.own(false)
			late.check("before", 2<<20)
			late.file("after", 200_000)
			c.agree()
		})
	}
}
