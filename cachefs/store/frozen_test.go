package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// frozenContent is the data that a replica had when it was frozen.
type frozenContent []store.Content

func (r *replica) freeze(name string) (*store.Frozen, frozenContent) {
	r.checkpoint()
	var m frozenContent
	for _, w := range r.all() {
		c, err := r.store.Exporter.Export(w)
		require.NoError(r.t, err)
		m = append(m, c)
	}
	f, err := r.store.Freezer.Freeze(store.Label{Name: name})
	require.NoError(r.t, err)
	return f, m
}

// countMissing checks that every block of the frozen state matches m, and returns the number of
// blocks that the state is missing.
func (m frozenContent) countMissing(t testing.TB, f *store.Frozen) (blocks int) {
	require.NoError(t, f.Use(func(st *store.FrozenState) error {
		for _, was := range m {
			w := store.Want{Ino: was.Ino, Chunk: was.Chunk, Blob: was.Blob, Blocks: was.Blocks}
			c, err := st.ExportTo(w, store.Content{})
			require.NoError(t, err)
			blocks += len(was.Seals) - len(c.Seals)
			c = c.With(was)
			require.True(t, bytes.Equal(was.Data, c.Data) && slices.Equal(was.Seals, c.Seals), "blob %d", w.Blob)
		}
		return nil
	}))
	return blocks
}

func (r *replica) reopen(v *volume) {
	v.applyAll()
	v.fs.Close()
	require.NoError(r.t, r.store.Close())
	r.open(v, v.log.end())
	v.own(r, nil, false)
}

// withFile returns an unencrypted volume with one file of two chunks.
func withFile(t *testing.T) (*volume, *replica) {
	v, r := newVolumeWith(t, rand.New(rand.NewPCG(1, 1)), nil)
	t.Cleanup(func() { v.fs.Close(); require.NoError(t, r.store.Close()) })
	v.create()
	v.fillFile()
	return v, r
}

func (v *volume) fillFile() {
	v.write(v.inos[0], 0, 1<<20)
	v.write(v.inos[0], 1<<20, 1<<20)
	v.applyAll()
}

// TestFrozenStates checks that four frozen states remain unchanged through random operations and
// restarts.
func TestFrozenStates(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, r := newVolume(t, rng)
		contents := map[string]frozenContent{}
		for i := range 6 {
			v.steps(8)
			v.applyAll()
			if i >= store.MaxFrozen {
				require.ErrorIs(t, r.store.Freezer.CanFreeze("fifth"), store.ErrTooManyFrozen)
				r.store.Freezer.Frozen()[rng.IntN(store.MaxFrozen)].Drop()
				r.reopen(v)
			}
			_, contents[fmt.Sprint(i)] = r.freeze(fmt.Sprint(i))
		}
		require.ErrorIs(t, r.store.Freezer.CanFreeze("5"), store.ErrFrozenExists)
		require.Len(t, r.store.Freezer.Frozen(), store.MaxFrozen)
		for _, f := range r.store.Freezer.Frozen() {
			require.Zero(t, contents[f.Name].countMissing(t, f))
		}
		v.check()
		v.fs.Close()
		require.NoError(t, r.store.Close())
	})
}

// TestFreedSlotsStayFrozen checks that freezing and then deleting a file copies no data, and that
// the space is freed when the last frozen state is dropped.
func TestFreedSlotsStayFrozen(t *testing.T) {
	v, r := withFile(t)
	r.fs.Limit(1 << 30)
	mebibytes := func() uint64 {
		r.checkpoint()
		require.NoError(t, r.store.Reclaimer.Reclaim(r.store.Position().Index, true))
		usage, err := r.fs.GetDiskUsage("r")
		require.NoError(t, err)
		return usage.UsedBytes >> 20
	}
	r.freeze("first")
	_, was := r.freeze("second")
	v.truncate(v.inos[0], 0)
	v.applyAll()
	require.EqualValues(t, 2, mebibytes())
	r.reopen(v)
	r.store.Freezer.Frozen()[0].Drop()
	v.fillFile()
	require.EqualValues(t, 4, mebibytes())
	require.EqualValues(t, 2, r.store.Freezer.FrozenBytes()>>20)
	f := r.store.Freezer.Frozen()[0]
	require.Zero(t, was.countMissing(t, f))
	f.Drop()
	require.ErrorIs(t, f.Use(nil), store.ErrDropped)
	require.EqualValues(t, 2, mebibytes())
	v.check()
}

// TestFrozenBlockOfTheSameChecksum checks that a frozen state does not mistake a new block for an
// old one with the same checksum. All blocks that end with their own CRC have the same checksum.
func TestFrozenBlockOfTheSameChecksum(t *testing.T) {
	v, r := withFile(t)
	write := func(fill byte) uint32 {
		b := bytes.Repeat([]byte{fill}, record.BlockSize-4)
		b = binary.LittleEndian.AppendUint32(b, record.Checksum(b))
		_, err := v.fs.Write(v.caller(), v.inos[0], 0, slices.Concat(b, b), false)
		require.NoError(t, err)
		v.applyAll()
		return record.Checksum(b)
	}
	sum := write(1)
	f, was := r.freeze("old")
	h, err := r.store.Evictor.Holding(v.inos[0], 0)
	require.NoError(t, err)
	_, err = r.store.Evictor.Evict(h, [4]uint64{1})
	require.NoError(t, err)
	require.Equal(t, sum, write(2))
	v.truncate(v.inos[0], 0)
	v.applyAll()
	require.Equal(t, 1, was.countMissing(t, f), "only the evicted block is missing")
}

// TestFrozenStateFailsAlone checks that a failure to preserve a block aborts the snapshot but does
// not fail any write.
func TestFrozenStateFailsAlone(t *testing.T) {
	v, r := withFile(t)
	f, _ := r.freeze("old")
	r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Write && op.Base() == "undo" {
			return syscall.ENOSPC
		}
		return nil
	}})
	v.fillFile()
	require.ErrorIs(t, f.Err(), syscall.ENOSPC)
	f, _ = r.freeze("rots")
	require.NoError(t, r.fs.Flip(f.Dir()+"/header", 20, 1))
	r.reopen(v)
	require.Empty(t, r.store.Freezer.Frozen())
	require.Len(t, r.store.Freezer.UnreadableFrozen(), 1)
	v.check()
}

// TestFrozenAfterAnOlderRelease simulates an older binary that ignores frozen states, overwrites
// blocks and reuses slots. The frozen state then has missing blocks but no wrong ones, and dropping
// it does not affect the volume.
func TestFrozenAfterAnOlderRelease(t *testing.T) {
	v, r := withFile(t)
	_, was := r.freeze("old")
	v.truncate(v.inos[0], 1<<20)
	v.applyAll()
	require.NoError(t, r.fs.Rename("r/frozen", "r/unseen"))
	r.reopen(v)
	v.write(v.inos[0], 0, 4096)
	v.write(v.inos[0], 1<<20, 1<<20)
	require.NoError(t, r.fs.Rename("r/unseen", "r/frozen"))
	r.reopen(v)
	f := r.store.Freezer.Frozen()[0]
	require.Positive(t, was.countMissing(t, f))
	f.Drop()
	require.NoError(t, r.store.Reclaimer.Reclaim(0, true))
	v.check()
	r.scrub(0)
}

// TestCrashWhileFrozen crashes a replica that freezes states during a rebuild. Each frozen state
// must keep all blocks that were present when it was frozen, and the rebuilt replica must equal its
// peer.
func TestCrashWhileFrozen(t *testing.T) {
	taken, states := 0, 0
	for s := max(*seed, 1); taken < *points/3 && !t.Failed(); s++ {
		rng := rand.New(rand.NewPCG(s, 41))
		v, a := newVolume(t, rng)
		v.steps(12)
		v.applyAll()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		w, contents := &crashRecorder{fs: c.fs, rng: rand.New(rand.NewPCG(s, 42))}, map[string]frozenContent{}
		c.fs.Watch(w.hooks())
		for i := range 24 {
			v.step()
			w.upTo.Store(uint64(v.log.end()))
			if rebuildStep(t, rng, v, a, c); i%8 == 3 {
				_, contents[fmt.Sprint(i)] = c.freeze(fmt.Sprint(i))
			}
		}
		c.fs.Watch(nil)
		require.NoError(t, c.store.Close())
		v.applyAll()
		v.fs.Close()
		for _, i := range rng.Perm(len(w.images))[:min(len(w.images), *points/3-taken, 40)] {
			taken++
			t.Run(fmt.Sprint("seed ", s, " ", w.images[i].at), func(t *testing.T) {
				c := &replica{t: t, fs: w.images[i].fs, keys: newKeys(t, v.key)}
				c.open(v, w.images[i].upTo)
				c.apply(v, a.store.Position().Index)
				c.complete(a)
				for _, f := range c.store.Freezer.Frozen() {
					states++
					require.Zero(t, contents[f.Name].countMissing(t, f))
				}
				require.NoError(t, c.store.Close())
			})
		}
		require.NoError(t, a.store.Close())
	}
	t.Logf("%d crash points, %d frozen states compared after them", taken, states)
}

// TestFrozenExportLeavesTheLiveStoreAlone checks that a state that was frozen since the store was
// opened is exported without loading any blob of the live store.
func TestFrozenExportLeavesTheLiveStoreAlone(t *testing.T) {
	v, r := withFile(t)
	for i := range 20 { // more blobs than the cache holds
		v.create()
		v.write(v.inos[i+1], 0, 3000)
		v.applyAll()
	}
	f, was := r.freeze("old")
	v.write(v.inos[1], 0, 3000)
	v.truncate(v.inos[2], 0)
	v.applyAll()
	for _, ino := range v.inos[10:] { // fills the cache, so that loading another blob evicts one
		_, err := r.store.Evictor.Holding(ino, 0)
		require.NoError(t, err)
	}
	before := r.store.Counts().CacheProbes
	require.Zero(t, was.countMissing(t, f))
	require.Equal(t, before, r.store.Counts().CacheProbes)
}
