package grants

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// leased returns a table with one client that has a lease. Its clock stands still.
func leased(total *Total) (*Table, *Holder) {
	table := New(Config{Now: func() time.Duration { return time.Hour }, Total: total, Recalled: func() {}})
	h := table.Attach(&cachefs.Client{Pod: "pod"}).Reopen()
	h.Renew(true)
	return table, h
}

// grantMany grants the first n inodes to a client that acknowledges all recalls.
func grantMany(h *Holder, n meta.Ino) {
	for ino := range n {
		h.Grant(0, []cachefs.Attr{{Ino: ino}})
		out, _ := h.Take()
		h.Acknowledge(out.Count)
	}
}

func TestGrantsAreLimited(t *testing.T) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	total := &Total{}
	first, h := leased(total)
	grantMany(h, 3*maxPerVolume)
	runtime.GC()
	runtime.ReadMemStats(&after)
	require.Equal(t, maxPerVolume, first.Sweep())
	require.Less(t, int64(after.HeapAlloc)-int64(before.HeapAlloc), int64(maxPerVolume*60))

	total.inodes.Add(maxPerProcess)
	second, other := leased(total)
	grantMany(other, 2*minPerVolume)
	require.Equal(t, minPerVolume, second.Sweep())

	h.Release()
	second.Close()
	require.EqualValues(t, maxPerProcess, total.inodes.Load())
}

func TestAnInodeThatChangedDuringTheReadIsNotGranted(t *testing.T) {
	table, h := leased(nil)
	since := table.Newest()
	table.Changed([]meta.Ino{1})
	require.Equal(t, []cachefs.Attr{{Ino: 2}}, h.Grant(since, []cachefs.Attr{{Ino: 1}, {Ino: 2}}))
}

func TestAnOverflowingQueueKeepsItsRecalls(t *testing.T) {
	table, h := leased(nil)
	grantMany(h, maxQueued+1)
	for ino := range meta.Ino(maxQueued + 1) {
		table.Changed([]meta.Ino{ino})
	}
	_, open := h.Take()
	require.False(t, open)
	h.Acknowledge(maxQueued + 1)
	b, blocked := table.Blocker(table.Newest())
	require.True(t, blocked)
	require.Equal(t, OwnerLease, b.Timeout)
}
