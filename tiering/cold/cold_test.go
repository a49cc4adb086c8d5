package cold_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
)

const fileSize = 4 * block

// oversizedVolume returns a volume with 100 files, a disk limit of 20 files, and a snapshot of all
// files.
func oversizedVolume(t *testing.T) *volume {
	v := newWorld(t, 1).newVolume("source", true).start()
	for range 100 {
		v.create(fileSize)
	}
	v.limit.Store(20 * fileSize)
	v.settle()
	require.Equal(t, cold.Result{Unsent: true}, v.round())
	v.snapshot()
	return v
}

// misses reads the files, runs an eviction round after each, and returns the number of fetches from
// the bucket.
func (v *volume) misses(inodes []meta.Ino) int {
	before := v.tier.Status().Fetches
	for _, ino := range inodes {
		require.NoError(v.t, v.read(ino, 0, fileSize))
		v.round()
	}
	return int(v.tier.Status().Fetches - before)
}

func (v *volume) clone(lazy bool) *volume {
	c := v.newVolume("clone", true)
	c.files = maps.Clone(v.files)
	require.NoError(v.t, c.restoreFrom(v.t.Context(), v, v.snapshot(), lazy))
	return c.start()
}

func TestEvictionFreesTheDisk(t *testing.T) {
	v := oversizedVolume(t)
	kept := v.inodes()[:3]
	for _, ino := range kept {
		require.NoError(t, v.vol.SetXattr(&cachefs.Caller{}, ino, cold.KeepAttribute, nil, 0))
	}
	v.settle()
	s, used := v.group.Store(), v.fs.Used()
	digest, err := s.Digest(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 83*fileSize, v.round().Evicted)
	require.Less(t, v.fs.Used(), used-70*fileSize)
	after, err := s.Digest(t.Context())
	require.NoError(t, err)
	require.Equal(t, digest, after)
	_, err = s.Scrubber.Scrub(t.Context(), nil, 0, func(store.Want) error { return store.ErrCorrupt })
	require.NoError(t, err)
	require.Zero(t, v.misses(kept))
	require.ErrorContains(t, v.client().Delete(t.Context(), 1, false), "has cold data that exists only in this snapshot")

	v.stop()
	v.start().snapshot()
	require.Zero(t, v.tier.Status().Fetches, "an upload must not fetch blocks that the previous snapshot has")
	v.round()
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
	v.readAll()
}

// TestScan checks that reading all files once does not evict the working set, and that a new
// working set replaces the old one.
func TestScan(t *testing.T) {
	v := oversizedVolume(t)
	v.round()
	for _, hot := range [][]meta.Ino{v.inodes()[10:20], v.inodes()[40:50]} {
		for range 10 {
			v.misses(hot)
		}
		require.Zero(t, v.misses(hot))
		require.GreaterOrEqual(t, v.misses(v.inodes()), 80)
		require.Zero(t, v.misses(hot))
	}
}

func TestNoEvictionToMissingPack(t *testing.T) {
	v := oversizedVolume(t)
	v.round()
	v.readAll()
	require.NoError(t, v.Delete(t.Context(), "v/source/pack/1-0"))
	res, err := v.tier.Round(t.Context())
	require.ErrorIs(t, err, bucket.ErrNotFound)
	require.Zero(t, res.Evicted)
	_, err = v.upload(t.Context(), false, true)
	require.NoError(t, err)
	require.NotZero(t, v.round().Evicted)
	v.readAll()
}

// TestBucketUnavailable checks that local I/O continues and nothing is evicted while an eviction
// round, an upload and a reader hang on the bucket. When the bucket returns after an hour, all data
// is readable.
func TestBucketUnavailable(t *testing.T) {
	v := oversizedVolume(t)
	v.round()
	evicted, hanging, back := v.tier.Status().Evicted, make(chan bool, 100), make(chan bool)
	v.intercept(func(ctx context.Context) error {
		hanging <- true
		select {
		case <-back:
		case <-ctx.Done():
		}
		return bucket.ErrDenied
	})
	first := v.inodes()[0]
	v.tier.SetTimeout(time.Millisecond)
	require.Error(t, v.read(first, 0, block), "the read must time out")
	<-hanging
	v.tier.SetTimeout(time.Hour)
	var waiting sync.WaitGroup
	waiting.Go(func() { _, _ = v.tier.Round(t.Context()) })
	waiting.Go(func() { _, _ = v.upload(t.Context(), true, false) })
	waiting.Go(func() { _ = v.group.Fetch(t.Context(), first, 0, 0, 1) })
	for range 3 {
		<-hanging
	}
	for range 60 {
		ino := v.create(fileSize)
		require.NoError(t, v.write(first, block, v.bytes(block)))
		v.settle()
		require.NoError(t, v.read(ino, 0, fileSize))
		v.skew.Add(int64(time.Minute))
	}
	close(back)
	waiting.Wait()
	require.Equal(t, evicted-block, v.tier.Status().Evicted)
	v.intercept(nil)
	v.snapshot()
	v.round()
	require.LessOrEqual(t, v.tier.Status().Resident, v.limit.Load())
	v.readAll()
}

// TestBackgroundEviction checks that eviction takes its own snapshots, and that they do not
// accumulate.
func TestBackgroundEviction(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true)
	v.runs = true
	v.limit.Store(10 * fileSize)
	v.start()
	for range 3 {
		for range 20 {
			v.create(fileSize)
		}
		v.settle()
		require.Eventually(t, func() bool { return v.tier.Status().Resident <= v.limit.Load() },
			time.Minute, time.Millisecond)
	}
	v.readAll()
	c, err := v.client().Catalogue(t.Context())
	require.NoError(t, err)
	require.Nil(t, c.Find(1))
}

func TestRequestsOfColdReads(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	ino := v.create(12 << 20)
	c := v.clone(true)
	require.Zero(t, c.tier.Status().Resident)
	require.NoError(t, c.read(ino, 5<<20, block))
	v.gets.Store(0)
	require.NoError(t, c.read(ino, 0, block))
	require.EqualValues(t, 1, v.gets.Load())
	require.EqualValues(t, 2*128<<10, c.tier.Status().Resident)
	for at := 0; at < 12<<20; at += 128 << 10 {
		require.NoError(t, c.read(ino, at, 128<<10))
		c.tier.ReadAhead(t.Context())
	}
	require.EqualValues(t, 3, c.tier.Status().Fetches, "the rest was read ahead")
	require.EqualValues(t, 13, v.gets.Load())
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)
	require.NoError(t, c.tier.Fill(t.Context()))
	c.round()
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
}

// TestOriginHasOnlyOldBlocks checks that a replica does not read outdated blocks from the origin
// snapshot. After a state transfer, blocks written since that snapshot are also absent.
func TestOriginHasOnlyOldBlocks(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	ino := v.create(fileSize)
	c := v.clone(true)
	require.NoError(t, c.write(ino, 0, c.bytes(block)))
	c.settle()
	state, err := c.group.Store().Snapshot()
	require.NoError(t, err)
	var stream bytes.Buffer
	require.NoError(t, state.Send(t.Context(), &stream))
	require.NoError(t, state.Close())
	rows, err := store.ReadSnapshot(&stream)
	require.NoError(t, err)
	f := &follower{of: c, fs: c.fs}
	require.NoError(t, c.fs.Link(c.group.Store().Dir()+"/origin", "disks/origin"))
	require.NoError(t, store.Install(f.config(), rows.Position(), rows.Next))
	f.at = rows.Position()
	f.start()
	defer f.store.Close()
	for _, want := range []bool{true, false} { // the changed block is left to the peers
		fetched, err := f.tier.Fetch(t.Context(), ino, 0, 0, record.ChunkBlocks)
		require.NoError(t, err)
		require.Equal(t, want, fetched)
	}
	h, err := f.store.Evictor.Holding(ino, 0)
	require.NoError(t, err)
	require.Equal(t, meta.BitmapOf(0, 1), h.Absent)
}

func TestRepairsOnlyReplicaFromBucket(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	ino := v.create(fileSize)
	v.snapshot()
	require.NoError(t, v.write(ino, block, v.bytes(block)))
	v.settle()
	for i := range int64(2) {
		require.NoError(t, v.fs.Flip(v.group.Store().Dir()+"/arena", i*block, 1))
	}
	require.NoError(t, v.read(ino, 0, block))
	require.Error(t, v.read(ino, block, block), "the snapshot has only an older version of the block")
}

// TestRestoreResumes checks that a restore completes even if it is repeatedly canceled after a few
// requests.
func TestRestoreResumes(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	v.packs = 4
	for range 8 {
		v.create(fileSize)
	}
	n, c := v.snapshot(), v.newVolume("clone", true)
	for requests, err := int64(0), context.Canceled; err != nil; requests++ {
		require.ErrorIs(t, err, context.Canceled)
		ctx, cancel := context.WithCancel(t.Context())
		v.gets.Store(0)
		v.got.Store(0)
		v.intercept(func(context.Context) error {
			if v.gets.Load() == requests {
				cancel()
			}
			return ctx.Err()
		})
		err = c.restoreFrom(ctx, v, n, false)
		cancel()
	}
	require.Less(t, v.got.Load(), int64(3*fileSize))
	c.files = v.files
	c.start().readAll()
}

// TestAfterAnOlderRelease simulates a release that does not know eviction marks. It overwrites an
// evicted block and leaves the stale mark, which must be ignored.
func TestAfterAnOlderRelease(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", false).start()
	ino := v.create(fileSize)
	v.snapshot()
	v.limit.Store(block)
	require.EqualValues(t, fileSize, v.round().Evicted)
	var key, value []byte
	require.NoError(t, v.group.Store().Scan([]byte{0xf5}, []byte{0xf6}, func(k, b []byte) error {
		key, value = bytes.Clone(k), bytes.Clone(b)
		return nil
	}))
	require.Equal(t, "f50000000100000000 010000000000000003000000000000000f"+strings.Repeat("00", 31),
		fmt.Sprintf("%x %x", key, value))
	require.NoError(t, v.write(ino, 0, v.bytes(block)))
	dir := v.group.Store().Dir()
	v.stop()
	db, err := pebble.Open(dir+"/meta", &pebble.Options{FS: v.fs, DisableWAL: true})
	require.NoError(t, err)
	require.NoError(t, errors.Join(db.Set(key, value, pebble.NoSync), db.Flush(), db.Close()))
	v.start().round()
	v.readAll()
}

// TestRestoredVolumeLargerThanLimit checks that eviction continues after a lazy restore has
// downloaded everything, even before the volume has a snapshot of its own.
func TestRestoredVolumeLargerThanLimit(t *testing.T) {
	c := oversizedVolume(t).clone(true)
	c.limit.Store(20 * fileSize)
	c.readAll()
	require.Positive(t, c.round().Evicted)
	require.NoError(t, c.tier.Fill(t.Context()))
	require.True(t, c.group.Store().Filler.Complete())
	c.readAll()
	require.Positive(t, c.round().Evicted)
	c.snapshot()
	c.round()
	c.readAll()
}

func TestSnapshotForAFullPeer(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true)
	v.runs = true
	v.limit.Store(1 << 30)
	v.start().create(fileSize)
	v.peerHas.Store(1 << 40)
	require.Eventually(t, func() bool { return v.Object(v.id.Manifest(1)) != nil }, time.Minute, time.Millisecond)
}

func TestNoSpaceForMetadata(t *testing.T) {
	v := threePacks(t)
	c := v.newVolume("clone", true)
	c.fs.Limit(8 << 20)
	require.ErrorContains(t, c.restoreFrom(t.Context(), v, v.snapshot(), false), "metadata needs at least 33 MiB")
	names, err := c.fs.List("disks")
	require.NoError(t, err)
	require.NotContains(t, names, "restoring-v")
}

// TestMemoryDoesNotGrowWithSnapshots overwrites, stores and evicts the same files again and again.
func TestMemoryDoesNotGrowWithSnapshots(t *testing.T) {
	v := oversizedVolume(t)
	mostCached := func(cycles int) (most int) {
		for range cycles {
			for _, ino := range v.inodes() {
				require.NoError(t, v.write(ino, 0, v.bytes(fileSize)))
			}
			v.settle()
			v.snapshot()
			require.Positive(t, v.round().Evicted)
			most = max(most, v.tier.CachedPacks())
		}
		return most
	}
	early := mostCached(3)
	require.Positive(t, early)
	require.LessOrEqual(t, mostCached(30), early)
}
