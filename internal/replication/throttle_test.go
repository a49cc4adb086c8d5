package replication_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/longtest"
)

// pacedWriter overwrites a file at ownerRate, unless flow control holds it back.
type pacedWriter struct {
	owner *node
	ino   meta.Ino
}

const (
	ownerRate  = 8 << 20
	pacedBlock = 64 << 10
)

type pacedResult struct {
	share     float64 // achieved fraction of ownerRate
	throttled int     // number of throttled writes
	maxBehind int     // maximum number of records that the follower had not applied
}

func (w pacedWriter) run(d time.Duration, follower *node) (r pacedResult) {
	t, caller, written := w.owner.trio.t, &cachefs.Caller{}, 0
	for end := time.Now().Add(d); time.Now().Before(end); written += pacedBlock {
		if w.owner.group.Throttle() {
			r.throttled++
		}
		require.NoError(t, w.owner.fs1.Admit())
		_, err := w.owner.fs1.Write(caller, w.ino, uint64(written%(1<<20)), make([]byte, pacedBlock), false)
		require.NoError(t, err)
		r.maxBehind = max(r.maxBehind, int(w.owner.group.Status().Committed)-int(follower.group.Status().Applied))
		time.Sleep(time.Second * pacedBlock / ownerRate)
	}
	r.share = float64(written) / d.Seconds() / ownerRate
	return r
}

// TestFlowControl runs in simulated time. The link to one follower is first fast, then carries 70 %
// of what the owner writes, and then 5 %.
func TestFlowControl(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		c := newSlowTrio(t, 50*time.Millisecond, 1, 2, 3)
		owner, follower := c.nodes[1], c.nodes[3]
		owner.own(true)
		c.makeLeader(1)
		owner.file("hot", 1<<20)
		a, err := owner.fs1.Lookup(meta.Root, "hot")
		require.NoError(t, err)
		writer := pacedWriter{owner, a.Ino}
		require.Zero(t, writer.run(2*time.Second, follower).throttled)

		follower.linkRate.Store(ownerRate * 7 / 10)
		slow := writer.run(8*time.Second, follower)
		require.Less(t, slow.maxBehind*pacedBlock, ownerRate/2, "%+v", slow)
		require.Greater(t, slow.share, 0.62)

		follower.linkRate.Store(ownerRate / 20)
		require.Greater(t, writer.run(2*time.Second, follower).share, 0.45)
		require.Zero(t, writer.run(2*time.Second, follower).throttled)

		follower.linkRate.Store(0)
		require.NoError(t, owner.fs1.Sync(t.Context(), &cachefs.Caller{}))
		c.agree()
	})
}
