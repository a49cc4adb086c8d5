package replication_test

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// arenaHookFS calls a hook before each write to an arena.
type arenaHookFS struct {
	disk.FS
	hook func()
}

func (f arenaHookFS) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	if err != nil || filepath.Base(name) != "arena" {
		return file, err
	}
	return arenaHookFile{file, f.hook}, nil
}

type arenaHookFile struct {
	disk.File
	hook func()
}

func (f arenaHookFile) WriteAt(b []byte, off int64) (int, error) {
	f.hook()
	return f.File.WriteAt(b, off)
}

// TestSlowStoreLimitsTheBacklog queues far less than Config.MaxUnapplied, but more than a restart could
// apply within Config.ReplayTime.
func TestSlowStoreLimitsTheBacklog(t *testing.T) {
	var paused sync.Mutex
	var slow atomic.Bool
	n := newTrio(t).emptyOn(vfs.NewMem(), 1)
	n.fs = arenaHookFS{n.fs, func() {
		paused.Lock()
		defer paused.Unlock()
		if slow.Load() {
			time.Sleep(time.Millisecond)
		}
	}}
	n.start([]uint64{1})
	n.own(true)
	caller := &cachefs.Caller{}
	file, err := n.fs1.Create(caller, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	write := func(records uint64) {
		for k := range records { // the gaps prevent merged writes
			_, err := n.fs1.Write(caller, file.Ino, k%4*2*record.BlockSize, make([]byte, record.BlockSize), false)
			require.NoError(t, err)
		}
		require.NoError(t, n.fs1.Sync(t.Context(), caller))
	}
	whilePaused := func(do func()) {
		paused.Lock()
		defer paused.Unlock()
		do()
	}
	write(4)

	slow.Store(true)
	whilePaused(func() { write(1100) }) // includes a full batch
	require.Eventually(t, func() bool { st := n.group.Status(); return st.Applied == st.Committed },
		time.Minute, 10*time.Millisecond)
	slow.Store(false)

	admitted := make(chan error, 1)
	whilePaused(func() {
		write(1600)
		go func() { admitted <- n.fs1.Admit() }()
		require.Never(t, func() bool { return len(admitted) > 0 }, 200*time.Millisecond, 10*time.Millisecond)
	})
	require.NoError(t, <-admitted)
}
