package store_test

import (
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/longtest"
)

// evictAll evicts every block of a replica.
func (r *replica) evictAll() {
	for _, w := range r.all() {
		h, err := r.store.Evictor.Holding(w.Ino, w.Chunk)
		require.NoError(r.t, err)
		_, err = r.store.Evictor.Evict(h, h.Blocks)
		require.NoError(r.t, err)
	}
}

// sealLists requests the seals of evicted blocks from a peer, through the wire encoding.
func (r *replica) sealLists(wants []store.Want, from *replica) []store.SealList {
	lists, err := from.store.Evictor.ExportEvicted(wants)
	require.NoError(r.t, err)
	var b []byte
	for i := range lists {
		b = lists[i].Append(b)
	}
	lists, err = store.DecodeSealLists(b, wants)
	require.NoError(r.t, err)
	return lists
}

// recall restores all evicted blocks from a peer at the same index. Fill accepts a block only if
// the local seal equals the peer's.
func (r *replica) recall(from *replica) {
	evicted, _, err := r.store.Evictor.Evicted(r.t.Context(), nil, 1<<20)
	require.NoError(r.t, err)
	for _, w := range evicted {
		f, err := r.fill(w, from)
		require.NoError(r.t, err)
		require.Equal(r.t, store.Filled{Blocks: w.Blocks.Count()}, f)
	}
	require.Zero(r.t, r.store.Counts().EvictedBytes)
}

// TestCrashWhileEvictingAbsent rebuilds a replica under writes, with seals from a peer that is ahead
// or behind, and crashes it at random points. Each block must then be absent, correct, or evicted
// with the correct seal.
func TestCrashWhileEvictingAbsent(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		defer v.fs.Close()
		v.steps(25)
		v.create()
		v.write(v.inos[len(v.inos)-1], 0, 1<<20) // the random steps may have left no data
		v.applyAll()
		tiered, c := newReplica(t, rng, v.key), newReplica(t, rng, v.key)
		tiered.open(v, v.log.end())
		require.NoError(t, c.install(a))
		c.open(v, v.log.end())
		w := &crashRecorder{fs: c.fs, rng: rand.New(rand.NewPCG(rng.Uint64(), 32))}
		w.upTo.Store(uint64(v.log.end()))
		c.fs.Watch(w.hooks())
		evicted := int64(0)
		for range 12 {
			tiered.evictAll()
			wants, _, err := c.store.Filler.Missing(t.Context(), nil, 1+rng.IntN(4))
			require.NoError(t, err)
			for i := range wants {
				wants[i].Blocks = wants[i].Blocks.Without(meta.BitmapOf(rng.Uint32N(192), rng.Uint32N(64)))
			}
			lists := c.sealLists(wants, tiered)
			if evicted > 0 { // make the lists outdated, but do not fill everything first
				v.step()
				w.upTo.Store(uint64(v.log.end()))
				rebuildStep(t, rng, v, a, c)
			}
			n, err := c.store.Evictor.EvictAbsent(lists)
			require.NoError(t, err)
			if evicted += n; rng.IntN(2) == 0 {
				tiered.apply(v, v.log.end())
			}
			require.NoError(t, c.store.Evictor.PunchEvicted(t.Context()))
		}
		c.checkpoint()
		c.fs.Watch(nil)
		require.Positive(t, evicted)
		require.NoError(t, c.store.Close())
		require.NoError(t, tiered.store.Close())
		v.applyAll()
		w.rng.Shuffle(len(w.images), func(i, j int) { w.images[i], w.images[j] = w.images[j], w.images[i] })
		last := crashImage{fs: c.fs, upTo: v.log.end(), at: "no crash"}
		for _, k := range append(w.images[:min(len(w.images), *points/2)], last) {
			t.Run(k.at, func(t *testing.T) { k.recover(t, v, a) })
		}
	})
}

// TestEvictAbsentSkipsNewerBlocks checks that a seal from a record that is not applied yet is
// rejected, and that a replica with only seals is complete and can be reopened.
func TestEvictAbsentSkipsNewerBlocks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	v, a := newSealed(t, rng)
	defer v.fs.Close()
	v.create()
	v.write(v.inos[0], 0, 8*record.BlockSize)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	require.NoError(t, c.install(a))
	c.open(v, v.log.end())
	v.write(v.inos[0], 0, record.BlockSize)
	v.applyAll()
	a.evictAll()

	n, err := c.store.Evictor.EvictAbsent(c.sealLists(c.all(), a))
	require.NoError(t, err)
	require.EqualValues(t, 7*record.BlockSize, n)
	c.apply(v, v.log.end())
	_, err = c.store.Filler.Progress(t.Context())
	require.NoError(t, err)
	c.checkpoint()
	require.NoError(t, c.store.Close())
	c.open(v, v.log.end())
	defer c.store.Close()
	require.Equal(t, a.digest(), c.digest())
	require.Equal(t, n, c.store.Counts().EvictedBytes)
	require.EqualValues(t, record.BlockSize, c.store.Counts().ResidentBytes)
}

func TestFormatOfSealList(t *testing.T) {
	want := store.Want{Ino: 1, Chunk: 2, Blob: 3, Last: meta.Change{Epoch: 4, Seq: 5}, Blocks: meta.Bitmap{0x40}}
	s := record.Seal{Incarnation: 7, Seq: 5, N: 8, Tag: [16]byte{9}, CRC: 10, Origin: 3, Block: 6}
	l := store.SealList{Want: want, Seals: []record.Seal{s}}
	header, err := hex.DecodeString("524d4531" + "0100000000000000" + "0200000000000000" + "0300000000000000" +
		"0400000000000000" + "0500000000000000" + "40" + strings.Repeat("00", 31))
	require.NoError(t, err)
	b := l.Append(nil)
	require.Equal(t, record.AppendSeal(header, &s), b)
	lists, err := store.DecodeSealLists(b, []store.Want{want})
	require.NoError(t, err)
	require.Equal(t, []store.SealList{l}, lists)

	for name, spoil := range map[string]func(b []byte, w *store.Want) []byte{
		"truncated":         func(b []byte, _ *store.Want) []byte { return b[:len(b)-1] },
		"trailing bytes":    func(b []byte, _ *store.Want) []byte { return append(b, 0) },
		"other blob":        func(b []byte, w *store.Want) []byte { w.Blob++; return b },
		"outdated":          func(b []byte, w *store.Want) []byte { w.Last.Seq++; return b },
		"unrequested block": func(b []byte, w *store.Want) []byte { w.Blocks = meta.Bitmap{1}; return b },
		"misplaced seal": func(b []byte, _ *store.Want) []byte {
			return record.AppendSeal(b[:store.WantSize], &record.Seal{Incarnation: 7, Seq: 5, Origin: 3, Block: 5})
		},
	} {
		w := want
		spoiled := spoil(slices.Clone(b), &w)
		_, err := store.DecodeSealLists(spoiled, []store.Want{w})
		require.ErrorIs(t, err, store.ErrMalformed, name)
	}
}
