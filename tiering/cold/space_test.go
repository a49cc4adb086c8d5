package cold_test

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/cold"
)

// smallDisk returns an evicting volume with the given free space, and no other limit.
func smallDisk(t *testing.T, free int64) *volume {
	v := newWorld(t, 1).newVolume("source", false)
	v.runs = true
	v.limit.Store(1 << 40)
	v.fs.Limit(1 << 30)
	v.start().disk.KeepFree(v.group.DiskRoom() - free)
	return v
}

// TestSmallDisk writes more than a disk holds. The smaller disk is full before the volume reaches the
// lowest limit of background eviction.
func TestSmallDisk(t *testing.T) {
	for _, free := range []int64{24 << 20, 12 << 20} {
		v := smallDisk(t, free)
		for range 40 {
			v.create(1 << 20)
		}
		require.Positive(t, v.tier.Status().Evicted)
	}
}

func TestLargeReservation(t *testing.T) {
	v := smallDisk(t, 24<<20)
	for range 12 {
		v.create(1 << 20)
	}
	v.settle()
	v.snapshot()
	require.ErrorIs(t, v.group.Room(30<<20), syscall.ENOSPC)
	require.Zero(t, v.tier.Status().Evicted, "eviction cannot make that much room")
	require.NoError(t, v.group.Room(18<<20))
}

func TestFullDiskOfKeptFiles(t *testing.T) {
	v := smallDisk(t, 12<<20)
	require.NoError(t, v.vol.SetXattr(&cachefs.Caller{}, v.create(4<<20), cold.KeepAttribute, nil, 0))
	v.settle()
	start := time.Now()
	require.ErrorIs(t, v.group.Room(v.group.DiskRoom()+3<<20), syscall.ENOSPC)
	require.Less(t, time.Since(start), time.Minute, "the write has waited for the timeout")
	require.Zero(t, v.tier.Status().Evicted)
}

// TestReservationDuringABatch checks that a write waits for the space that is reserved for a batch
// which has left the queue, but is not applied yet.
func TestReservationDuringABatch(t *testing.T) {
	v := smallDisk(t, 8<<20)
	v.limit.Store(0)
	ino := v.create(block)
	v.settle()
	applying, resume := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() { close(applying); <-resume })
	v.group.OnApplied(func([]*record.Record) { pause() })
	require.NoError(t, v.write(ino, record.ChunkSize, v.bytes(record.ChunkSize)))
	<-applying
	time.AfterFunc(50*time.Millisecond, func() { close(resume) })
	require.NoError(t, v.group.Room(v.group.DiskRoom()+1<<20))
}
