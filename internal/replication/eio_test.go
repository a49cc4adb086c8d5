package replication_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestFailedWrites injects a single failed write or sync per run. The replica must stop and
// acknowledge nothing more, even though the disk works again. After a restart, no acknowledged data
// may be missing, whether or not the page cache survived.
func TestFailedWrites(t *testing.T) {
	stopped, tried := map[faultfs.Kind]int{}, 0
	for s := uint64(1); s <= uint64(*seeds)*4; s++ {
		fs := replicationtest.NewDisk(t, s)
		h := replicationtest.NewSmallHistory(t, s, fs)
		first, _ := fs.Calls()
		var victim atomic.Pointer[faultfs.Op]
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			changes := op.Kind == faultfs.Write || op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir || op.Kind == faultfs.Create
			if changes && op.Call-first > int64(s*7%400) && victim.CompareAndSwap(nil, op) {
				op.Part = op.Len / 3
				return fmt.Errorf("%s: %w", op.Path, syscall.EIO)
			}
			return nil
		}})
		require.NoError(t, h.RunToFailure(100), "seed %d", s)
		failed := victim.Load()
		if failed == nil {
			h.Stop()
			continue
		}
		tried++
		if h.Err() != nil {
			stopped[failed.Kind]++
			require.Error(t, h.Sync(), "seed %d: acknowledged after a failed %v of %s", s, failed.Kind, failed.Path)
			require.Error(t, h.Sync(), "seed %d: a retried fsync was acknowledged", s)
		}
		require.NoError(t, h.RestartFrom(fs, s), "seed %d: %v of %s, call %d", s, failed.Kind, failed.Path, failed.Call-first)
	}
	require.NotEmpty(t, stopped)
	t.Logf("%d failed calls, replicas stopped by kind of call: %v", tried, stopped)
}

// changesManifest reports whether op changes Pebble's MANIFEST, its marker files or their
// directory. Pebble would exit the process if such an operation failed.
func changesManifest(op *faultfs.Op) bool {
	switch op.Kind {
	case faultfs.Read, faultfs.Open, faultfs.Remove, faultfs.Mkdir:
		return false
	case faultfs.SyncDir:
		return strings.HasSuffix(op.Path, "/meta")
	default:
		return strings.HasPrefix(op.Base(), "MANIFEST-") || strings.HasPrefix(op.Base(), "marker.")
	}
}

// failOnce returns hooks that fail the nth operation that changesManifest matches.
func failOnce(n int, fired *atomic.Pointer[faultfs.Op]) *faultfs.Hooks {
	var seen atomic.Int64
	return &faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if changesManifest(op) && seen.Add(1) == int64(n) {
			op.Part = op.Len / 3
			fired.Store(op)
			return fmt.Errorf("%s: %w", op.Path, syscall.EIO)
		}
		return nil
	}}
}

// TestFailedManifestWrite checks that a failed change to Pebble's MANIFEST stops the replica but
// not the process. Nothing is written afterward, reads keep working, and all acknowledged data
// survives a restart.
func TestFailedManifestWrite(t *testing.T) {
	kinds := map[string]int{}
	for n := 1; n <= *seeds; n++ {
		s := uint64(n)
		fs := replicationtest.NewDisk(t, s)
		h := replicationtest.NewSmallHistory(t, s, fs)
		var fired atomic.Pointer[faultfs.Op]
		fs.Watch(failOnce(n, &fired))
		require.NoError(t, h.RunToFailure(400), "change %d", n)
		op := fired.Load()
		require.NotNil(t, op, "manifest change %d never happened", n)
		require.Error(t, h.Err(), "change %d: %v of %s", n, op.Kind, op.Path)
		kinds[fmt.Sprint(op.Kind, " ", strings.TrimRight(op.Base(), "0123456789-."))]++
		require.NoError(t, h.RestartFrom(fs, s), "change %d: %v of %s", n, op.Kind, op.Path)
	}
	t.Logf("%v", kinds)
}

// TestFailedReads injects read errors. The reader must get an error, never wrong data, and later
// reads must succeed.
func TestFailedReads(t *testing.T) {
	reads, errors := 0, 0
	for s := uint64(1); s <= uint64(*seeds); s++ {
		fs := replicationtest.NewDisk(t, s)
		h := replicationtest.NewSmallHistory(t, s, fs)
		require.NoError(t, h.RunToFailure(80))
		require.NoError(t, h.Err())
		// Records that are not applied yet are read from memory, where no read can fail.
		require.NoError(t, h.Sync())
		require.NoError(t, h.Group().Still(t.Context(), func(*store.Store) error { return nil }))
		var n atomic.Int64
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if k := n.Add(1); op.Kind == faultfs.Read && k%3 == 0 {
				return syscall.EIO
			}
			return nil
		}})
		bad := h.ReadAllUnder()
		fs.Watch(nil)
		reads += int(n.Load())
		errors += bad
		// This pass may still share a failed read that began earlier, for example in a compaction.
		h.ReadAllUnder()
		h.Same()
		h.Stop()
	}
	t.Logf("%d calls, %d files could not be read", reads, errors)
	require.NotZero(t, errors)
}
