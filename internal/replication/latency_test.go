package replication_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
)

// TestACommitWaitsForOneSync blocks either sync of a commit with placed content. The other one must run
// meanwhile, and must not acknowledge the commit by itself.
func TestACommitWaitsForOneSync(t *testing.T) {
	for blocked, other := range map[string]string{"arena": "journal", "journal": "arena"} {
		t.Run(blocked, func(t *testing.T) {
			n := newTrio(t, 1).nodes[1]
			n.own(true)
			n.file("f", 0)
			file, err := n.fs1.Lookup(meta.Root, "f")
			require.NoError(t, err)
			gate := make(chan struct{})
			release := sync.OnceFunc(func() { close(gate) })
			defer release()
			var otherSynced, acknowledged atomic.Bool
			n.fs.(*faultfs.FS).Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
				if op.Kind == faultfs.Sync && strings.Contains(op.Path, blocked) {
					<-gate
				} else if op.Kind == faultfs.Sync && strings.Contains(op.Path, other) {
					otherSynced.Store(true)
				}
				return nil
			}})
			_, err = n.fs1.Write(&cachefs.Caller{}, file.Ino, 0, make([]byte, 256<<10), false)
			require.NoError(t, err)
			go func() { acknowledged.Store(n.fs1.Sync(t.Context(), &cachefs.Caller{}) == nil) }()
			require.Eventually(t, otherSynced.Load, 20*time.Second, time.Millisecond, "the syncs are serial")
			require.Never(t, acknowledged.Load, 100*time.Millisecond, time.Millisecond)
			release()
			require.Eventually(t, acknowledged.Load, 20*time.Second, time.Millisecond)
		})
	}
}

// TestPeersServeOnlyTheSameBlocks reads from a peer whose apply loop is paused, as during a checkpoint.
func TestPeersServeOnlyTheSameBlocks(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.own(true)
	n.file("f", 64<<10)
	c.agree()
	file, err := n.fs1.Lookup(meta.Root, "f")
	require.NoError(t, err)
	local := n.group.Store()
	chunk, err := local.Absent(file.Ino, 0)
	require.NoError(t, err)
	at, err := local.Locate(chunk.Blob, 2, 3)
	require.NoError(t, err)
	require.ElementsMatch(t, []uint64{2, 3}, n.group.Peers())

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got := make([]byte, 3*record.BlockSize)
	require.NoError(t, c.nodes[2].group.Still(ctx, func(*store.Store) error {
		found, err := n.group.ReadPeer(ctx, 2, at, got)
		assert.True(t, found)
		return err
	}))
	require.NoError(t, local.Decrypt(at, got))
	require.Equal(t, contentOf("f", 64<<10)[2*record.BlockSize:][:len(got)], got)

	at.Seals[1].Seq++
	for _, at := range []store.Extent{at, {Blob: at.Blob + 1, Seals: at.Seals}} {
		found, err := n.group.ReadPeer(ctx, 2, at, got)
		require.NoError(t, err)
		require.False(t, found)
	}
	at.First = record.ChunkBlocks - 1
	_, err = n.group.ReadPeer(ctx, 2, at, got)
	require.Error(t, err)
}

// TestBulkWritesLeaveSpaceForCommits pauses the apply loop, as a checkpoint does, under more writes than
// Config.MaxUnapplied allows.
func TestBulkWritesLeaveSpaceForCommits(t *testing.T) {
	const writes, size, half = 640, 64 << 10, 16 << 20
	n := newTrio(t, 1).nodes[1]
	n.own(true)
	n.file("f", 0)
	file, err := n.fs1.Lookup(meta.Root, "f")
	require.NoError(t, err)
	var writers sync.WaitGroup
	var early atomic.Int64 // bytes that were written before any wait could time out
	data := make([]byte, size)
	require.NoError(t, n.group.Still(t.Context(), func(*store.Store) error {
		began := time.Now()
		for i := range uint64(writes) {
			writers.Go(func() {
				_, err := n.fs1.Write(&cachefs.Caller{}, file.Ino, i*size, data, false)
				if assert.NoError(t, err); time.Since(began) < 2*time.Second {
					early.Add(size)
				}
			})
		}
		writers.Wait()
		return nil
	}))
	require.LessOrEqual(t, early.Load(), int64(half+size))
}

// TestCommitsBypassAHungDisk also checks that a snapshot waits for the records that were acknowledged that way.
func TestCommitsBypassAHungDisk(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.own(true)
	n.file("before", 0)
	c.agree()
	gate := make(chan struct{})
	release := sync.OnceFunc(func() { close(gate) })
	defer release()
	var hung, acknowledged, frozen atomic.Bool
	n.fs.(*faultfs.FS).Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			hung.Store(true)
			<-gate
		}
		return nil
	}})
	require.NoError(t, n.fs1.Barrier())
	require.Eventually(t, hung.Load, 20*time.Second, time.Millisecond)
	go func() { acknowledged.Store(n.fs1.Sync(t.Context(), &cachefs.Caller{}) == nil) }()
	require.Eventually(t, acknowledged.Load, 20*time.Second, time.Millisecond)

	go func() { frozen.Store(n.group.Still(t.Context(), func(*store.Store) error { return nil }) == nil) }()
	require.Never(t, frozen.Load, 200*time.Millisecond, time.Millisecond, "the store lacks a synced record")
	release()
	require.Eventually(t, frozen.Load, 20*time.Second, time.Millisecond)
}

// TestCommitsOverlap blocks the syncs of a slow disk. The commits of further writers must begin meanwhile, and
// none may be acknowledged.
func TestCommitsOverlap(t *testing.T) {
	c := newSlowTrio(t, time.Hour, 1, 2, 3) // without ticks, a blocked disk is not bypassed
	n := c.nodes[1]
	n.own(true)
	var gate sync.RWMutex
	n.fs.(*faultfs.FS).Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			time.Sleep(3 * time.Millisecond)
			gate.RLock()
			defer gate.RUnlock()
		}
		return nil
	}})
	for i := range 16 {
		n.file(fmt.Sprint("slow", i), 0)
	}
	gate.Lock()
	release := sync.OnceFunc(gate.Unlock)
	defer release()
	var writers sync.WaitGroup
	var started, acknowledged atomic.Int64
	require.Eventually(t, func() bool {
		started.Add(1)
		writers.Go(func() {
			if assert.NoError(t, n.fs1.Barrier()) && assert.NoError(t, n.fs1.Sync(t.Context(), &cachefs.Caller{})) {
				acknowledged.Add(1)
			}
		})
		return n.disk.OverlappedCommits() == replication.MaxOverlapped
	}, 20*time.Second, 10*time.Millisecond)
	require.Never(t, func() bool { return acknowledged.Load() > 0 }, 100*time.Millisecond, time.Millisecond)
	release()
	writers.Wait()
	require.Equal(t, started.Load(), acknowledged.Load())
}
