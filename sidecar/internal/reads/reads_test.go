package reads

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// fakeDisk serves requests one after another, and their latencies overlap.
type fakeDisk struct {
	mu               sync.Mutex
	latency, service time.Duration
	idleAt           time.Time
	reads            int
}

func (d *fakeDisk) set(latency, service time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latency, d.service = latency, service
}

func (d *fakeDisk) read() <-chan time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idleAt, d.reads = time.Now().Add(max(time.Until(d.idleAt), 0)+d.service), d.reads+1
	return time.After(time.Until(d.idleAt) + d.latency)
}

// world is a Store and a Group. The first byte of a block is the sequence number in its seal.
type world struct {
	t       *testing.T
	reader  *Reader
	disks   [3]fakeDisk
	version atomic.Uint64
	fault   func(dst []byte) (bool, error) // replaces the result of ReadPeer
}

func (w *world) Locate(blob record.BlobID, first, _ uint32) (store.Extent, error) {
	return store.Extent{Blob: blob, First: first, Seals: []record.Seal{{Seq: record.Seq(w.version.Load())}}}, nil
}
func (w *world) InPageCache(store.Extent) bool          { return false }
func (w *world) Read(at store.Extent, dst []byte) error { return w.ReadStored(at, dst) }
func (w *world) Peers() []uint64                        { return []uint64{1, 2} }

func (w *world) Hold(ctx context.Context) (context.Context, func(), error) {
	return ctx, func() {}, nil
}

func (w *world) ReadStored(at store.Extent, dst []byte) error {
	<-w.disks[0].read()
	dst[0] = byte(at.Seals[0].Seq)
	return nil
}

func (w *world) Decrypt(at store.Extent, dst []byte) error {
	if dst[0] != byte(at.Seals[0].Seq) {
		return store.ErrStale
	}
	return nil
}

func (w *world) ReadPeer(ctx context.Context, peer uint64, at store.Extent, dst []byte) (bool, error) {
	select {
	case <-w.disks[peer].read():
	case <-ctx.Done():
		return false, ctx.Err()
	}
	if dst[0] = byte(at.Seals[0].Seq); w.fault != nil {
		return w.fault(dst)
	}
	return true, nil
}

const ms = time.Millisecond

// simulate runs a test with a local latency of 4 ms, and 8 ms for the peers.
func simulate(t *testing.T, whenBusy bool, service time.Duration, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.version.Store(1)
		for i := range w.disks {
			w.disks[i].set(time.Duration(4+4*min(i, 1))*ms, service)
		}
		w.reader = New(Config{Store: w, Group: w, Logger: slog.New(slog.DiscardHandler),
			WhenBusy: func(uint64) bool { return whenBusy }})
		test(t, w)
		time.Sleep(2 * time.Hour) // lets the probes end
	})
}

func (w *world) check(blob record.BlobID) {
	at, _ := w.Locate(blob, 0, 1)
	dst := make([]byte, record.BlockSize)
	assert.NoError(w.t, w.reader.Read(nil, at, dst))
	assert.Equal(w.t, byte(at.Seals[0].Seq), dst[0])
}

// run reads for ten seconds. It returns the reads per second, and how many of all reads the peers have served.
func (w *world) run(threads int) (rate, fromPeers int) {
	var done atomic.Int64
	var all sync.WaitGroup
	before, end := w.reader.PeerBytes(), time.Now().Add(10*time.Second)
	for range threads {
		all.Go(func() {
			for ; time.Now().Before(end); done.Add(1) {
				w.check(1)
			}
		})
	}
	all.Wait()
	return int(done.Load() / 10), int((w.reader.PeerBytes() - before) / record.BlockSize)
}

func TestASlowDiskIsAvoidedUntilItRecovers(t *testing.T) {
	for _, threads := range []int{1, 16} {
		simulate(t, false, 0, func(t *testing.T, w *world) {
			w.disks[0].set(300*ms, 0)
			rate, _ := w.run(threads)
			require.Greater(t, rate, 100*threads)

			w.disks[0].set(4*ms, 0)
			w.run(1)
			_, fromPeers := w.run(1)
			require.Zero(t, fromPeers)
		})
	}
}

func TestAHungDiskIsAvoided(t *testing.T) {
	simulate(t, false, 0, func(t *testing.T, w *world) {
		w.disks[0].set(time.Hour, 0)
		go w.check(1)
		time.Sleep(hungAfter + ms)
		rate, _ := w.run(1)
		require.Equal(t, 125, rate)
	})
}

func TestASaturatedDiskNeedsTheClassSetting(t *testing.T) {
	simulate(t, false, ms, func(t *testing.T, w *world) {
		_, fromPeers := w.run(64)
		require.Zero(t, fromPeers)
	})
	simulate(t, false, 10*ms, func(t *testing.T, w *world) { // so slow that only a probe shows the cause
		w.run(32)
		_, fromPeers := w.run(32)
		require.Zero(t, fromPeers)
	})
	simulate(t, true, ms, func(t *testing.T, w *world) {
		_, fromPeers := w.run(1)
		require.Zero(t, fromPeers)
		rate, _ := w.run(64)
		require.Greater(t, rate, 2800)
	})
}

func TestAFastDiskGetsNoHelp(t *testing.T) {
	simulate(t, true, 0, func(t *testing.T, w *world) {
		for i := range w.disks {
			w.disks[i].set(0, 80*time.Microsecond) // 64 queued reads take 5 ms
		}
		rate, fromPeers := w.run(64)
		require.Greater(t, rate, 12_000)
		require.Zero(t, fromPeers)
	})
}

func TestTheLocalDiskCoversForPeers(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"corrupt": func(w *world) { w.fault = func(dst []byte) (bool, error) { dst[0] = 99; return true, nil } },
		"behind":  func(w *world) { w.fault = func([]byte) (bool, error) { return false, nil } },
		"failing": func(w *world) { w.fault = func([]byte) (bool, error) { return false, errors.New("unknown request") } },
		"silent":  func(w *world) { w.disks[1].set(time.Hour, 0); w.disks[2].set(time.Hour, 0) },
	} {
		simulate(t, false, 0, func(t *testing.T, w *world) {
			w.disks[0].set(100*ms, 0)
			fault(w)
			rate, _ := w.run(1)
			require.GreaterOrEqual(t, rate, 7, name)
			require.Positive(t, w.disks[1].reads, name)
		})
	}
}

func TestReadAhead(t *testing.T) {
	simulate(t, true, 0, func(t *testing.T, w *world) {
		start := time.Now()
		for blob := range record.BlobID(10 * maxAhead) {
			w.reader.ReadAhead(blob, 0, 1)
		}
		for blob := range record.BlobID(maxAhead - 2) {
			w.check(blob)
		}
		require.Equal(t, 4*ms, time.Since(start))
		synctest.Wait()
		require.Equal(t, maxAhead, w.disks[0].reads)

		w.version.Add(1)
		w.check(maxAhead - 1) // was overwritten meanwhile
		time.Sleep(aheadTime)
		synctest.Wait()
		require.Empty(t, w.reader.ahead.entries)
	})
}
