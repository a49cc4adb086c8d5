package store_test

import (
	"bytes"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// TestBacklog checks that writes wait and reads continue while Pebble's flushes or compactions are
// stuck. The writes resume when the disk recovers, or return the disk's error if it fails.
func TestBacklog(t *testing.T) {
	const changes = 200
	for name, c := range map[string]struct {
		flushes bool  // block flushes if true, compactions otherwise
		diskErr error // the result that the disk eventually returns
	}{
		"slow flush":        {true, nil},
		"failed flush":      {true, syscall.EIO},
		"slow compaction":   {false, nil},
		"failed compaction": {false, syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t, rand.New(rand.NewPCG(1, 1)), nil)
			s, err := store.Open(r.config(store.Checkpoint{}))
			require.NoError(t, err)
			unblock := make(chan struct{})
			r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
				if op.Kind != faultfs.Create || !strings.HasSuffix(op.Path, ".sst") || bytes.Contains(debug.Stack(), []byte("(*DB).flush")) != c.flushes {
					return nil
				}
				<-unblock
				return c.diskErr
			}})

			var done atomic.Int64
			ended := make(chan error, 1)
			go func() {
				var err error
				for i := int64(1); i <= changes && err == nil; i++ {
					err = s.Apply([]store.Entry{{Index: record.Index(i), Record: &record.Record{
						Kind: record.Owner, Name: record.Name{Epoch: record.Epoch(i)},
						Muts: []record.Mutation{{Key: meta.SaltKey(1), Value: make([]byte, 2<<10)}}}}})
					if err == nil && !c.flushes {
						_, err = s.Checkpoint()
					}
					done.Store(i)
				}
				ended <- err
			}()
			for before := int64(0); before == 0 || before != done.Load(); time.Sleep(200 * time.Millisecond) {
				before = done.Load()
			}
			require.Less(t, done.Load(), int64(changes/4), "too many changes were applied without waiting for Pebble")
			_, found, err := s.Get(meta.SaltKey(1))
			require.NoError(t, err)
			require.True(t, found)

			close(unblock)
			select {
			case err := <-ended:
				require.ErrorIs(t, err, c.diskErr)
			case <-time.After(time.Minute):
				require.FailNow(t, "Apply is still blocked")
			}
			require.NoError(t, s.Close())
		})
	}
}

// TestSizeOnAFullDisk checks that MetadataBytes, which the code that frees space needs, does not
// block while a write to Pebble's MANIFEST waits for free space.
func TestSizeOnAFullDisk(t *testing.T) {
	v, r := withFile(t)
	r.checkpoint()
	require.Positive(t, r.store.MetadataBytes())
	v.create()
	v.applyAll()
	r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.HasPrefix(op.Base(), "MANIFEST-") {
			return syscall.ENOSPC
		}
		return nil
	}})
	ended, size := make(chan error, 1), make(chan int64, 1)
	go func() {
		_, err := r.store.Checkpoint()
		ended <- err
	}()
	require.Eventually(t, r.store.Stalled, time.Minute, time.Millisecond)
	go func() { size <- r.store.MetadataBytes() }()
	select {
	case n := <-size:
		require.Positive(t, n)
	case <-time.After(20 * time.Second):
		require.FailNow(t, "MetadataBytes is blocked by the full disk")
	}
	r.fs.Watch(nil)
	require.NoError(t, <-ended)
}
