package replication_test

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

var errDisk = errors.New("input/output error")

// syncHookFS passes every file sync through a hook.
type syncHookFS struct {
	disk.FS
	sync atomic.Pointer[func(name string, sync func() error) error]
}

type syncHookFile struct {
	disk.File
	fs   *syncHookFS
	name string
}

func (f *syncHookFS) wrap(name string, file disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return &syncHookFile{file, f, filepath.Base(name)}, nil
}

func (f *syncHookFS) Create(name string, c vfs.DiskWriteCategory) (disk.File, error) {
	file, err := f.FS.Create(name, c)
	return f.wrap(name, file, err)
}

func (f *syncHookFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (disk.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	return f.wrap(name, file, err)
}

func (f *syncHookFile) sync(sync func() error) error {
	if hook := f.fs.sync.Load(); hook != nil {
		return (*hook)(f.name, sync)
	}
	return sync()
}

func (f *syncHookFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *syncHookFile) SyncData() error { return f.sync(f.File.SyncData) }

func newSyncHookHistory(t *testing.T, seed uint64) (*replicationtest.History, *syncHookFS) {
	fs := &syncHookFS{FS: replicationtest.NewDisk(t, seed)}
	h := replicationtest.NewHistory(t, rand.New(rand.NewPCG(seed, 0)), fs, "node")
	return h, fs
}

func runUntilFailure(h *replicationtest.History) (err error) {
	for range 2000 {
		if err = h.TryStep(); err != nil {
			return err
		}
	}
	return nil
}

// TestNoCheckpointAfterAFailedSync checks that no checkpoint follows a failed sync. A disk that
// fails a flush may have lost the cached data of any file, so a later successful sync of the arena
// proves nothing. A checkpoint based on it would stop the next start from replaying the lost data.
func TestNoCheckpointAfterAFailedSync(t *testing.T) {
	h, fs := newSyncHookHistory(t, 5)
	var failed atomic.Bool
	var after atomic.Int32 // superblocks written after the failure
	atArena, proceed := make(chan struct{}), make(chan struct{})
	var once, fail sync.Once
	hook := func(name string, sync func() error) error {
		switch {
		case name == "arena": // a checkpoint is in progress; let the next journal sync fail
			once.Do(func() { close(atArena) })
			<-proceed
		case strings.HasSuffix(name, ".tmp"), strings.HasSuffix(name, ".seg"):
			select {
			case <-atArena:
			default:
				return sync()
			}
			err := error(nil)
			fail.Do(func() {
				err = errDisk
				failed.Store(true)
				// Give the journal time to see the error before the checkpoint continues.
				time.AfterFunc(20*time.Millisecond, func() { close(proceed) })
			})
			if err != nil {
				return err
			}
		case name == "superblock" && failed.Load():
			after.Add(1)
		}
		return sync()
	}
	fs.sync.Store(&hook)
	require.Error(t, runUntilFailure(h))
	h.Stop()
	require.True(t, failed.Load())
	require.Zero(t, after.Load(), "a checkpoint was made after a sync had failed")
}

// TestStopWhenMetadataCannotBeFlushed checks that the replica stops, although Pebble itself would
// retry a failed flush forever.
func TestStopWhenMetadataCannotBeFlushed(t *testing.T) {
	h, fs := newSyncHookHistory(t, 6)
	hook := func(name string, sync func() error) error {
		if strings.HasSuffix(name, ".sst") {
			return errDisk
		}
		return sync()
	}
	fs.sync.Store(&hook)
	require.Error(t, runUntilFailure(h))
	h.Stop()
}

// TestReplayPunchesFirst checks that replay punches each block before rewriting it. After the first
// write to a block has failed, ext4 keeps the cached page, and later writes to that page sync
// successfully without reaching the disk. e2e/powercut tests this against the kernel.
func TestReplayPunchesFirst(t *testing.T) {
	written := 0
	for s := uint64(1); s <= 6; s++ {
		fs := replicationtest.NewDisk(t, s)
		h := replicationtest.NewSmallHistory(t, s, fs)
		require.NoError(t, h.RunToFailure(60))
		after := fs.Image(rand.New(rand.NewPCG(s, 1)), faultfs.Killed, nil)
		h.Stop()
		var mu sync.Mutex           // Pebble works in the background
		punched := map[int64]bool{} // keyed by block offset
		slot, replayed := int64(-1), false
		after.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			// Opening a replica rewrites its superblock in place. The first write to the other
			// superblock slot marks the end of replay.
			if op.Base() == "superblock" && op.Kind == faultfs.Write && strings.Contains(op.Path, "/replicas/") {
				replayed = replayed || slot >= 0 && op.Off != slot
				slot = op.Off
			}
			for off := op.Off; op.Base() == "arena" && !replayed && off < op.Off+int64(op.Len); off += record.BlockSize {
				switch op.Kind {
				case faultfs.Punch:
					punched[off] = true
				case faultfs.Write:
					written++
					assert.True(t, punched[off], "replay rewrote the block at %d without punching it first", off)
				}
			}
			return nil
		}})
		h.Move(after, "node")
		after.Watch(nil)
		h.Stop()
	}
	require.NotZero(t, written)
}
