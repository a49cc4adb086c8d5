package session_test

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// slowDisk is a coldVolume whose blocks are all local. Its reads wait for the end of the outage.
type slowDisk struct {
	*coldVolume
	reading atomic.Int32
}

func (d *slowDisk) Locate(blob record.BlobID, first, count uint32) (store.Extent, error) {
	return store.Extent{Blob: blob, First: first, Seals: make([]record.Seal, count)}, nil
}

func (d *slowDisk) Read(e store.Extent, dst []byte) error {
	d.reading.Add(1)
	<-d.outage
	return d.coldVolume.Read(e, dst)
}

// startSlowDisk returns a session with files that are only on the disk.
func startSlowDisk(t *testing.T, noResend bool, files int) (k *kernel, d *slowDisk, nodes []uint64) {
	d = &slowDisk{coldVolume: &coldVolume{outage: make(chan struct{}), rows: map[string][]byte{}, blobs: map[record.BlobID][]byte{}}}
	k, cfg, fs := connectTo(t, d)
	cfg.NoResend = noResend
	k.serve(cfg, fs)
	for n := range files {
		nodes = append(nodes, k.mknod(fmt.Sprint(n)))
		k.write(nodes[n], coldContent(n))
		require.NoError(t, k.expectReplies(1))
	}
	d.evict()
	return k, d, nodes
}

func (k *kernel) sendRead(node, offset uint64, size uint32) {
	k.send(15, node, [2]uint64{1: offset}, [2]uint32{size, fuse.READ_LOCKOWNER}, [2]uint64{})
}

func TestEveryRequestReachesTheDisk(t *testing.T) {
	const requests = 256
	for _, noResend := range []bool{false, true} {
		k, d, files := startSlowDisk(t, noResend, requests)
		want := map[uint64][]byte{}
		for n, file := range files {
			if n%2 == 0 {
				k.sendRead(file, 0, coldSize)
				want[k.unique] = coldContent(n)
			} else {
				k.write(file, []byte("new"))
				want[k.unique] = []byte{3, 0, 0, 0, 0, 0, 0, 0}
			}
		}
		require.Eventually(t, func() bool { return d.reading.Load() == requests }, 20*time.Second, time.Millisecond)
		k.write(k.mknod("log"), []byte("a commit does not queue behind them"))
		k.fsync()
		require.NoError(t, k.expectReplies(2))

		close(d.outage)
		for range requests {
			reply := k.reply()
			require.Equal(t, want[binary.LittleEndian.Uint64(reply[8:])], reply[16:])
		}
	}
}

func TestLargeReadsStayWithinTheirBudget(t *testing.T) {
	const requests, inPool, inBudget = 256, 8, 7
	k, d, files := startSlowDisk(t, false, 1)
	for range requests {
		k.sendRead(files[0], 0, 1<<20)
	}
	k.fsync()
	require.NoError(t, k.expectReplies(1))
	require.Eventually(t, func() bool { return d.reading.Load() >= inBudget }, 20*time.Second, time.Millisecond)
	require.Never(t, func() bool { return d.reading.Load() > inPool+inBudget }, 50*time.Millisecond, time.Millisecond)
	close(d.outage)
	require.NoError(t, k.expectReplies(requests))
}

func TestAFlushAfterDurableWritesNeedsNoCommit(t *testing.T) {
	log := &steppedLog{}
	k, cfg, fs := connectTo(t, log)
	cfg.SyncWrites, cfg.Device, log.waits = true, fs.Device(meta.Root), make(chan chan<- error)
	k.serve(cfg, fs)
	k.fsync()
	require.NoError(t, k.expectReplies(1))
}
