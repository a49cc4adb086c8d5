package replication_test

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/longtest"
)

// punchFS makes punching an arena slot slow, like a disk that discards freed blocks, and calls
// hooks before and after each punch.
type punchFS struct {
	disk.FS
	begins, ends func()
}

func (f punchFS) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	return punchFile{file, f}, err
}

type punchFile struct {
	disk.File
	fs punchFS
}

func (f punchFile) PunchHole(_, n int64) error {
	if n < record.ChunkSize { // a small punch for written zeros, not the release of a slot
		return nil
	}
	f.fs.begins()
	defer f.fs.ends()
	time.Sleep(10 * time.Millisecond)
	return nil
}

// TestSlotsAreReleasedBetweenBatches deletes a large file on a disk that discards slowly.
// Concurrent writes must be applied between two punches, and the disk must be idle most of the
// time. On ext4 with discard, releasing 336 MiB at once stalls the group for 16 s, and back-to-back
// punches delay each sync by up to 30 ms.
func TestSlotsAreReleasedBetweenBatches(t *testing.T) {
	longtest.Skip(t)
	c := newTrio(t)
	n := c.emptyOn(vfs.NewMem(), 1) // no crash is simulated, so synced data needs no second copy
	const batch, chunks, warm = 128, 80, 64
	var mu sync.Mutex
	var punches, kept int
	var first, ended time.Time
	var rest = time.Hour // shortest pause between two punches
	// applied is the index at the last punch. due is the next index if a full batch was waiting
	// then.
	var applied, due record.Index
	n.fs = punchFS{n.fs, func() {
		n.trio.mu.Lock()
		g := n.group
		n.trio.mu.Unlock()
		if g == nil { // the group is being opened or closed
			return
		}
		st := g.Status()
		mu.Lock()
		defer mu.Unlock()
		if ended.IsZero() {
			first = time.Now()
		} else if time.Since(first) < 5*time.Second { // later pauses may be shortened for the deadline
			rest = min(rest, time.Since(ended))
		}
		if punches++; due != 0 && st.Applied < due {
			kept++
		}
		if applied, due = st.Applied, 0; st.Committed >= applied+batch {
			due = applied + 1
		}
	}, func() {
		mu.Lock()
		defer mu.Unlock()
		ended = time.Now()
	}}
	n.start([]uint64{1})
	n.own(true)
	caller := &cachefs.Caller{}
	large, err := n.fs1.Create(caller, meta.Root, "large", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	a, err := n.fs1.Create(caller, meta.Root, "small", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	block := make([]byte, record.BlockSize)
	for chunk := range uint64(chunks) { // interleave the files, so that each slot needs its own punch
		for _, ino := range []meta.Ino{large.Ino, a.Ino} {
			_, err := n.fs1.Write(caller, ino, chunk*record.ChunkSize, block, false)
			require.NoError(t, err)
		}
	}
	require.NoError(t, n.fs1.Unlink(caller, meta.Root, "large"))
	n.fs1.Forget(large.Ino, 1<<40)
	for end := time.Now().Add(10 * time.Minute); ; {
		for k := range 2 * batch {
			require.NoError(t, n.fs1.Admit())
			_, err := n.fs1.Write(caller, a.Ino, uint64(k%8)*record.BlockSize, block, false)
			require.NoError(t, err)
		}
		require.NoError(t, n.fs1.Sync(t.Context(), caller))
		mu.Lock()
		p, k, r := punches, kept, rest
		mu.Unlock()
		require.GreaterOrEqual(t, r, 50*time.Millisecond, "shortest pause between two punches of 10 ms")
		require.Zero(t, k, "a batch that was ready at one punch must be applied before the next punch")
		if p >= chunks-warm {
			return
		}
		require.True(t, time.Now().Before(end), "only %d of %d slots were released", p, chunks-warm)
	}
}
