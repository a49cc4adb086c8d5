package replication_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
)

// rotMeta flips a bit in every 512th byte of the node's metadata files whose names have the given
// suffix, and returns the number of files.
func (n *node) rotMeta(ending string) (files int) {
	t := n.trio.t
	dir := fmt.Sprintf("disk-0/replicas/%016x/meta", n.id)
	names, err := n.fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, ending) {
			continue
		}
		files++
		f, err := n.fs.OpenReadWrite(filepath.Join(dir, name), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		info, err := f.Stat()
		require.NoError(t, err)
		for off := int64(0); off < info.Size(); off += 512 {
			var b [1]byte
			_, err := f.ReadAt(b[:], off)
			require.NoError(t, err)
			b[0] ^= 0x10
			_, err = f.WriteAt(b[:], off)
			require.NoError(t, err)
		}
		require.NoError(t, f.Close())
	}
	return files
}

// newWrittenTrio returns a trio whose first node owns a volume with some files.
func newWrittenTrio(t *testing.T) *trio {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.own(true)
	for i := range 20 {
		n.file(fmt.Sprintf("small-%d", i), 100*i)
	}
	n.file("large", 5<<20)
	c.agree()
	return c
}

// full waits until the node's replica is fully rebuilt.
func (n *node) full() {
	n.trio.t.Helper()
	require.Eventually(n.trio.t, func() bool { return n.group.Status().Err == nil && n.group.Filled() }, time.Minute, 5*time.Millisecond, "node %d: %+v", n.id, n.group.Status())
}

// TestCorruptMetadata checks that a replica with corrupt metadata receives a state transfer when it
// is opened, and keeps its membership, term and log. After the rebuild it can serve all content
// itself.
func TestCorruptMetadata(t *testing.T) {
	for _, files := range []string{".sst", "MANIFEST-000001"} {
		t.Run(files, func(t *testing.T) {
			c := newWrittenTrio(t)
			n := c.nodes[3]
			n.stop()
			n.start(nil)
			// The salt for this record is not in the journal after the checkpoint.
			c.nodes[1].file("behind the checkpoint", 3000)
			c.agree()
			n.crash()
			if files != ".sst" {
				files = "" // corrupt all files
			}
			require.NotZero(t, n.rotMeta(files))
			c.nodes[1].file("meanwhile", 300_000)
			n.start(nil)
			n.full()
			st := n.group.Status()
			require.True(t, st.Replaced)
			require.False(t, st.ReplacingState)
			c.agree()
			c.nodes[1].stop()
			n.own(false)
			n.check("small-7", 700)
			n.check("large", 5<<20)
			n.check("meanwhile", 300_000)
			n.file("after", 10_000)
		})
	}
}

// TestCorruptionFoundWhileRunning checks that corruption found at run time stops the replica, and
// that the next process replaces its state. The other replicas keep working meanwhile.
func TestCorruptionFoundWhileRunning(t *testing.T) {
	c := newWrittenTrio(t)
	n := c.nodes[2]
	n.stop() // flush the metadata to files
	n.start(nil)
	n.full()
	require.NotZero(t, n.rotMeta(".sst"))
	scan := func() error {
		return n.group.Store().Scan([]byte{0}, []byte{meta.LocalPrefix}, func([]byte, []byte) error { return nil })
	}
	require.Error(t, scan())
	c.nodes[1].file("noticed", 1000)
	require.Eventually(t, func() bool { return n.group.Status().Err != nil }, time.Minute, 5*time.Millisecond)
	require.ErrorIs(t, n.group.Status().Err, local.ErrReplace)
	c.nodes[1].file("meanwhile", 300_000)
	n.stop()
	n.start(nil)
	n.full()
	require.True(t, n.group.Status().Replaced)
	c.agree()
	require.NoError(t, scan())
}

// TestCorruptOwner checks that corrupt metadata on the owner's replica loses no acknowledged
// writes, because they are in its journal.
func TestCorruptOwner(t *testing.T) {
	c := newWrittenTrio(t)
	n := c.nodes[1]
	n.file("last", 100_000)
	n.stop()
	require.NotZero(t, n.rotMeta(""))
	n.start(nil)
	n.own(false)
	require.Zero(t, n.group.LostAnswers())
	n.check("large", 5<<20)
	n.check("last", 100_000)
	n.full()
	require.True(t, n.group.Status().Replaced)
	c.agree()
}

// TestCorruptOnlyReplica checks that a corrupt replica without peers is left untouched, and fails
// to open on every attempt.
func TestCorruptOnlyReplica(t *testing.T) {
	c := newTrio(t, 1)
	n := c.nodes[1]
	n.own(true)
	n.file("only", 300_000)
	n.stop()
	require.NotZero(t, n.rotMeta(""))
	for range 2 {
		err := n.tryStart(nil)
		require.ErrorIs(t, err, store.ErrCorrupt)
		require.NotErrorIs(t, err, local.ErrReplace)
	}
}

// TestCorruptLastReplica checks a replica whose checkpoint still lists members that have since
// left. Their state is outdated or deleted, so the corrupt state must not be discarded in favor of
// a state transfer.
func TestCorruptLastReplica(t *testing.T) {
	c := newWrittenTrio(t)
	n := c.nodes[1]
	c.shrinkTo(n, func() { n.file("shrinks", 3000) })
	n.file("one", 3000)
	n.crash() // crash before the next checkpoint
	require.NotZero(t, n.rotMeta(""))
	object := c.members()
	// Also test a Volume object that still lists the removed members as leaving.
	for _, updated := range []bool{true, false} {
		c.mu.Lock()
		if c.object = object; !updated {
			c.object = []members.Member{{ID: 1, Role: members.Voter}, {ID: 2, Role: members.Leaving}, {ID: 3, Role: members.Leaving}}
		}
		c.mu.Unlock()
		err := n.tryStart(nil)
		require.ErrorIs(t, err, store.ErrCorrupt)
		require.NotErrorIs(t, err, local.ErrReplace)
	}
}

// TestCorruptionDoesNotStopTheLastReplica checks that the intact data stays readable once the peers have left.
func TestCorruptionDoesNotStopTheLastReplica(t *testing.T) {
	c := newWrittenTrio(t)
	n := c.nodes[1]
	n.stop() // flush the metadata to files
	n.start(nil)
	n.own(false)
	c.shrinkTo(n, func() {})
	require.NotZero(t, n.rotMeta(".sst"))
	s := n.group.Store()
	require.ErrorIs(t, s.Scan([]byte{0}, []byte{meta.LocalPrefix}, func([]byte, []byte) error { return nil }), store.ErrCorrupt)
	require.False(t, s.Stopped())
	n.crash()
}

// TestCorruptionAfterStateTransfer corrupts a replica's metadata after a state transfer but before
// its first checkpoint. The salts of the owners that started while the replica was down must
// already be in the salts file, or the replica could not decrypt its journal and start.
func TestCorruptionAfterStateTransfer(t *testing.T) {
	c := newTrio(t)
	c.log = 16 << 10
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	n, away := c.nodes[1], c.nodes[3]
	n.own(true)
	n.file("first", 1000)
	c.agree()
	last := away.group.Status().Group.Last
	away.crash()
	n.stop()
	n.start(nil)
	n.own(false)
	keeps := func() bool { return min(n.group.LogBase(), c.nodes[2].group.LogBase()) <= last }
	// Write until every possible leader has compacted the entries that node 3 is missing.
	for i := 0; i < 60 || keeps(); i++ {
		require.Less(t, i, 5000, "the log is never compacted")
		n.file(fmt.Sprintf("away-%d", i), 4000)
	}
	// Wait until everything is applied, because unapplied entries stay in the leader's log.
	require.Eventually(t, func() bool {
		one, two := n.group.Status(), c.nodes[2].group.Status()
		return one.Applied == one.Committed && two.Applied == two.Committed && one.Committed == two.Committed
	}, time.Minute, time.Millisecond, "the other replicas did not apply their committed entries")
	away.start(nil)
	require.Eventually(t, func() bool {
		st := away.group.Status()
		return st.Replaced && !st.ReplacingState
	}, time.Minute, time.Millisecond, "node 3 did not catch up by state transfer")
	n.file("behind", 1000) // the salt for this record arrived with the state transfer
	c.agree()
	away.crash()
	require.NotZero(t, away.rotMeta(""))
	away.start(nil)
	away.full()
	c.agree()
	n.stop()
	away.own(false)
	away.check("first", 1000)
	away.check("away-59", 4000)
	away.check("behind", 1000)
}

// TestCorruptLeader checks a replica that has unsent records with placed content, then suffers
// metadata corruption, and is elected because it has the longest log. Without a store it cannot
// send those records, and a leader cannot receive a state transfer, so it must make another voter
// campaign. Once it has a state again, it proposes its acknowledged records again.
func TestCorruptLeader(t *testing.T) {
	c := newWrittenTrio(t)
	n := c.nodes[1]
	require.Eventually(t, func() bool {
		n.group.Lead()
		return n.group.Status().Group.Leads
	}, time.Minute, 100*time.Millisecond)
	c.mu.Lock()
	for _, way := range [][2]uint64{{1, 2}, {1, 3}, {2, 3}, {3, 2}} {
		c.cut[way] = true
	}
	c.mu.Unlock()
	last := n.group.Status().Group.Last
	n.unsynced("answered", 300_000) // large enough to be placed directly in the arena
	require.Eventually(t, func() bool { return n.group.Status().Group.Last >= last+2 }, time.Minute, time.Millisecond)
	n.stop()
	require.NotZero(t, n.rotMeta(""))
	c.mu.Lock()
	delete(c.cut, [2]uint64{1, 2})
	delete(c.cut, [2]uint64{1, 3})
	c.mu.Unlock()
	n.start(nil)
	require.Eventually(t, func() bool {
		n.group.Lead()
		return n.group.Status().Group.Leads
	}, time.Minute, 100*time.Millisecond, "node 1 has the longest log and must be elected")
	require.True(t, n.group.Status().ReplacingState)
	c.mu.Lock()
	clear(c.cut)
	c.mu.Unlock()
	n.full()
	require.True(t, n.group.Status().Replaced)
	n.own(false)
	n.check("large", 5<<20)
	n.check("answered", 300_000)
	n.file("after", 10_000)
	c.agree()
}
