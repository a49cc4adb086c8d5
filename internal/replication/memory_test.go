package replication_test

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/membudget"
)

// crowdedTrio returns three replicas, of which the first is the owner. The process of the crowded one has a
// budget of 256 MiB, and 15 other logs that use their shares. Its store stands still while pause is locked.
func crowdedTrio(t *testing.T, crowded uint64, pause *sync.Mutex) *trio {
	founders := []uint64{1, 2, 3}
	c := newTrio(t, founders...)
	for _, id := range founders {
		n := c.nodes[id]
		n.stop()
		n = c.emptyOn(vfs.NewMem(), id)
		if id == crowded {
			budget := membudget.New(256 << 20)
			for range 15 {
				budget.Open(membudget.Records).Limit(budget.Size(membudget.Records)/16, 0)
			}
			n.memory = store.NewSharedMemory(budget, 16)
			n.fs = arenaHookFS{n.fs, func() {
				pause.Lock()
				defer pause.Unlock()
			}}
		}
	}
	for _, id := range founders {
		c.nodes[id].start(founders)
	}
	c.nodes[1].own(true)
	return c
}

// smallRecord is too small to be placed in the arena when it is appended.
const smallRecord = 64 << 10

// writeRecords writes 24 MiB in small records, as a mount does, and counts the bytes. It leaves gaps,
// because a stream would be placed.
func (n *node) writeRecords(written *atomic.Int64) error {
	caller := &cachefs.Caller{}
	file, err := n.fs1.Create(caller, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	for data := make([]byte, smallRecord); err == nil && written.Load() < 24<<20; written.Add(smallRecord) {
		if err = n.fs1.Admit(); err == nil {
			_, err = n.fs1.Write(caller, file.Ino, 2*uint64(written.Load()), data, false)
		}
	}
	if err != nil {
		return err
	}
	return n.fs1.Sync(n.trio.t.Context(), caller)
}

// TestLogsKeepToTheirShareOfMemory writes less than any limit of a single log, and far more than its share.
func TestLogsKeepToTheirShareOfMemory(t *testing.T) {
	const share = 10 << 20 // includes one message
	t.Run("an owner waits", func(t *testing.T) {
		var pause sync.Mutex
		var written atomic.Int64
		c, done := crowdedTrio(t, 1, &pause), make(chan error, 1)
		func() {
			pause.Lock()
			defer pause.Unlock()
			go func() { done <- c.nodes[1].writeRecords(&written) }()
			require.Eventually(t, func() bool { return written.Load() > 1<<20 }, time.Minute, time.Millisecond)
			require.Never(t, func() bool { return written.Load() > share }, 500*time.Millisecond, 10*time.Millisecond)
		}()
		require.NoError(t, <-done)
		c.agree()
	})
	t.Run("a follower drops records", func(t *testing.T) {
		var pause sync.Mutex
		c := crowdedTrio(t, 2, &pause)
		func() {
			pause.Lock()
			defer pause.Unlock()
			c.nodes[1].file("first", smallRecord) // a follower without work accepts a whole window
			require.Eventually(t, func() bool { return c.nodes[2].group.Status().UnappliedBytes >= smallRecord },
				time.Minute, time.Millisecond)
			require.NoError(t, c.nodes[1].writeRecords(new(atomic.Int64)))
			require.Never(t, func() bool { return c.nodes[2].group.Status().UnappliedBytes > share },
				300*time.Millisecond, 10*time.Millisecond)
		}()
		c.agree()
	})
	t.Run("small records count with their overhead", func(t *testing.T) {
		c := crowdedTrio(t, 1, new(sync.Mutex))
		c.agree()
		c.nodes[3].stop()
		owner := c.nodes[1]
		for range 8000 {
			require.NoError(t, owner.fs1.Admit())
			_, err := owner.fs1.SetAttr(&cachefs.Caller{}, meta.Root, cachefs.SetAttr{MtimeNow: true})
			require.NoError(t, err)
		}
		require.NoError(t, owner.fs1.Sync(t.Context(), &cachefs.Caller{}))
		c.agree()
		require.Less(t, uint64(owner.group.Status().Applied)-owner.group.LogBase(), uint64(6000))
	})
	t.Run("a leader forgets what a follower has missed", func(t *testing.T) {
		c := crowdedTrio(t, 1, new(sync.Mutex))
		c.agree()
		c.nodes[3].stop()
		owner := c.nodes[1]
		require.NoError(t, owner.writeRecords(new(atomic.Int64)))
		c.agree()
		require.Less(t, (uint64(owner.group.Status().Applied)-owner.group.LogBase())*smallRecord, uint64(share))
		c.nodes[3].start(nil)
		c.agree()
	})
}
