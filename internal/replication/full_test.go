package replication_test

import (
	"bytes"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestFullDisk repeatedly fills a small disk. Rejected operations must change nothing, reads and
// deletes must keep working, space must be reclaimed without a restart, and a crash at any point
// must lose nothing.
func TestFullDisk(t *testing.T) {
	longtest.Skip(t)
	refused, images := 0, 0
	for s := uint64(1); s <= uint64(*seeds)/4; s++ {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			fs := replicationtest.NewDisk(t, s)
			if s%2 == 0 {
				fs.CopyOnWrite()
			}
			h := replicationtest.NewSmallHistory(t, s, fs)
			defer func() { h.Stop() }()
			fs.Limit(fs.Used() + 850<<10 + int64(s%5)*(100<<10))
			verify := h.Watch(t, fs, s, 25)
			for range 2 {
				for k := 0; k < 10; {
					full, err := h.FullStep()
					require.NoError(t, err)
					if full {
						k++
						refused++
					}
				}
				h.Same()
				h.RemoveAll()
				replicationtest.Eventually(t, "space is reclaimed", func() bool { return h.Fits(150 << 10) })
				require.NoError(t, h.Sync())
				require.NoError(t, h.Err())
			}
			h.Same()
			found := verify()
			images += found.Points
			require.Empty(t, found.Violations)
		})
	}
	t.Logf("%d operations refused, %d crash points", refused, images)
}

// TestMetadataOperationsOnFullDisk checks that operations that do not grow the volume can continue
// indefinitely on a full disk: their journal segments are released, so the reserve never runs out.
func TestMetadataOperationsOnFullDisk(t *testing.T) {
	fs := replicationtest.NewDisk(t, 1)
	h := replicationtest.NewSmallHistory(t, 1, fs)
	defer func() { h.Stop() }()
	fs.Limit(fs.Used() + 1200<<10)
	vol, caller := h.Volume(), &cachefs.Caller{}
	file := func(name string) meta.Ino {
		a, err := vol.Create(caller, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o600})
		require.NoError(t, err)
		return a.Ino
	}
	small, large := file("small"), file("large")
	for off := uint64(0); ; off += 32 << 10 {
		_, err := vol.Write(caller, large, off, bytes.Repeat([]byte{7}, 32<<10), false)
		if err != nil {
			require.ErrorIs(t, err, syscall.ENOSPC)
			break
		}
	}
	names := [2]string{"small", "llams"}
	for k := range 600 {
		require.NoError(t, vol.Admit())
		mode, size := uint32(0o600+k%2), uint64(0)
		_, err := vol.SetAttr(caller, small, cachefs.SetAttr{Mode: &mode, Size: &size})
		require.NoError(t, err, "operation %d", k)
		require.NoError(t, vol.Rename(caller, meta.Root, names[k%2], meta.Root, names[1-k%2], 0), "operation %d", k)
		require.NoError(t, vol.Fallocate(caller, large, cachefs.FallocPunchHole|cachefs.FallocKeepSize, 100, 200), "operation %d", k)
		if k%200 == 0 {
			require.ErrorIs(t, vol.Fallocate(caller, small, 0, 0, 1<<20), syscall.ENOSPC)
		}
	}
	require.NoError(t, vol.Unlink(caller, meta.Root, "large"))
	vol.Forget(large, 1)
	replicationtest.Eventually(t, "space is reclaimed", func() bool { return h.Fits(150 << 10) })
	require.NoError(t, h.Sync())
	require.NoError(t, h.Err())
}

// TestNodeNeedsFreeSpace checks the kubelet's eviction threshold, which is reached long before the
// disk is full. At the threshold, applications get ENOSPC and df shows no free space, but reads and
// deletes keep working and free space again.
func TestNodeNeedsFreeSpace(t *testing.T) {
	fs := replicationtest.NewDisk(t, 1)
	h := replicationtest.NewSmallHistory(t, 1, fs)
	defer func() { h.Stop() }()
	fs.Limit(fs.Used() + 8<<20)
	vol, caller := h.Volume(), &cachefs.Caller{}
	a, err := vol.Create(caller, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	write := func() error {
		for off := range uint64(32) {
			if _, err := vol.Write(caller, a.Ino, off<<15, bytes.Repeat([]byte{7}, 32<<10), false); err != nil {
				return err
			}
		}
		return nil
	}
	require.NoError(t, write())
	require.Positive(t, h.Free())

	h.KeepFree(8 << 20) // more than is free
	require.ErrorIs(t, write(), syscall.ENOSPC)
	require.Zero(t, h.Free(), "df and ENOSPC agree")
	for k := range 100 {
		require.NoError(t, vol.Admit())
		mode := uint32(0o600 + k%2)
		_, err := vol.SetAttr(caller, a.Ino, cachefs.SetAttr{Mode: &mode})
		require.NoError(t, err)
	}
	used := fs.Used()
	require.NoError(t, vol.Unlink(caller, meta.Root, "file"))
	vol.Forget(a.Ino, 1)
	replicationtest.Eventually(t, "space is reclaimed", func() bool { return !h.Fits(4096) && fs.Used() < used-512<<10 })
	h.KeepFree(1 << 20)
	require.True(t, h.Fits(32<<10))
	require.NoError(t, h.Err())
}

// TestNoSpaceFromCall simulates another process filling the disk for a while, starting at each of
// many disk calls. Every call that needs new space then fails, which on a copy-on-write file system
// is nearly every write. Once there is space again, the volume must recover without a restart.
func TestNoSpaceFromCall(t *testing.T) {
	longtest.Skip(t)
	fs := replicationtest.NewDisk(t, 1)
	copies := false
	calls := func(full func(call int64) bool, s uint64) (n int64, refused int) {
		fs = replicationtest.NewDisk(t, s)
		if copies {
			fs.CopyOnWrite()
		}
		h := replicationtest.NewSmallHistory(t, s, fs)
		defer func() { h.Stop() }()
		first, _ := fs.Calls()
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if op.Grows && full(op.Call-first) {
				op.Part = op.Len / 2 // simulate a partial write
				return syscall.ENOSPC
			}
			return nil
		}})
		for range 60 {
			full, err := h.FullStep()
			require.NoError(t, err)
			if full {
				refused++
			}
		}
		h.Same()
		fs.Watch(nil)
		replicationtest.Eventually(t, "writes and fsync succeed again",
			func() bool { return h.Fits(100<<10) && h.Sync() == nil })
		require.NoError(t, h.Err())
		h.Same()
		last, _ := fs.Calls()
		return last - first, refused
	}
	total, _ := calls(func(int64) bool { return false }, 1)
	points, refused := 0, 0
	for at := int64(1); at < total; at += max(1, total/int64(*seeds)) {
		for _, length := range []int64{1, 100, 1 << 40} {
			for _, copies = range []bool{false, true} {
				_, n := calls(func(call int64) bool { return call >= at && call < at+length }, 1)
				refused += n
				points++
			}
		}
	}
	t.Logf("full at %d of %d calls: %d operations refused", points, total, refused)
}
