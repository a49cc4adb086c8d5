package store_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// peer is a cachefs.Source that fetches blocks from another replica, as a sidecar does.
type peer struct {
	to, from *replica
	fetched  int
	before   func() // called before each fetch
}

func (p *peer) Fetch(_ context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	if p.before != nil {
		p.before()
	}
	w, err := p.to.store.Filler.Want(ino, chunk, first, n)
	if err != nil || w.IsZero() {
		return err
	}
	p.fetched++
	_, err = p.to.fill(w, p.from)
	return err
}

// TestRebuild checks that a new replica can install the metadata, continue to apply the log, and
// fetch the data later from replicas that are behind or ahead of it. A returning replica keeps its
// unchanged data.
func TestRebuild(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		defer v.fs.Close()
		v.create()
		v.write(v.inos[0], 0, 100_000)
		v.inos = nil // exclude this file from the random changes
		v.steps(60)
		v.applyAll()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		require.False(t, c.store.Filler.Complete())
		_, err := c.store.Digest(t.Context())
		require.ErrorIs(t, err, store.ErrIncomplete)
		require.NotZero(t, c.requirePart(a))
		for range 60 {
			v.step()
			rebuildStep(t, rng, v, a, c)
		}
		v.applyAll()
		c.apply(v, a.store.Position().Index)
		c.complete(a)

		// The replica goes offline and misses some changes.
		c.checkpoint()
		require.NoError(t, c.store.Close())
		v.steps(20)
		v.applyAll()
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		p, err := c.store.Filler.Progress(t.Context())
		require.NoError(t, err)
		require.Less(t, p.AbsentBytes, p.Bytes, "unchanged blocks are kept")
		c.requirePart(a)
		c.complete(a)
		require.NoError(t, c.store.Close())
		c.open(v, a.store.Position().Index)
		require.True(t, c.store.Filler.Complete(), "after a restart")
		v.check()
	})
}

// rebuildStep performs one random step of a rebuild on replica c: apply, checkpoint, save or fill.
func rebuildStep(t *testing.T, rng *rand.Rand, v *volume, a, c *replica) {
	switch rng.IntN(6) {
	case 0:
		from, to := c.store.Position().Index, v.log.end()
		c.apply(v, from+record.Index(rng.IntN(int(to-from)+1)))
	case 1:
		c.checkpoint()
	case 2:
		require.NoError(t, c.store.Filler.SaveFilled())
	default:
		wants, _, err := c.store.Filler.Missing(t.Context(), nil, 1+rng.IntN(3))
		require.NoError(t, err)
		for _, w := range wants {
			if rng.IntN(2) == 0 { // request only some of the blocks
				w.Blocks[rng.IntN(len(w.Blocks))] = 0
			}
			if _, err := c.fill(w, a); err != nil && !errors.Is(err, store.ErrBehind) {
				require.ErrorIs(t, err, store.ErrGone)
			}
		}
	}
}

// TestOwnerServesDuringRebuild checks that a replica that has only the metadata can immediately
// serve the file system, including reads and partial-block writes.
func TestOwnerServesDuringRebuild(t *testing.T) {
	fetched := 0
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		v.steps(60)
		v.applyAll()
		v.fs.Close()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		p := &peer{to: c, from: a}
		p.before = func() {
			a.apply(v, c.store.Position().Index+record.Index(rng.IntN(int(v.log.end()-c.store.Position().Index)+1)))
		}
		v.own(c, p, false)
		defer v.fs.Close()
		for range 60 {
			v.step()
			if rng.IntN(8) == 0 {
				c.checkpoint()
			}
		}
		v.check()
		fetched += p.fetched
		v.applyAll()
		p.before()
		c.complete(a)
	})
	require.NotZero(t, fetched)
}

// TestHeal checks that reads and scrubs detect and repair corrupt blocks, and that a read never
// returns corrupt data.
func TestHeal(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		v.create()
		v.write(v.inos[0], 0, 100_000)
		v.steps(40)
		v.applyAll()
		v.fs.Close()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		c.complete(a)
		p := &peer{to: c, from: a}
		v.own(c, p, false)
		a.apply(v, v.log.end())
		defer v.fs.Close()
		n := corruptBlocks(t, rng, c)
		v.check()
		require.EqualValues(t, n, c.store.Counts().HealedBlocks, "blocks repaired by reads")
		require.EqualValues(t, n, c.store.Counts().BadBlocks)
		c.scrub(0)
		m := corruptBlocks(t, rng, c)
		found := c.scrub(m)
		require.EqualValues(t, m, c.store.Counts().Unhealed)
		for _, w := range found {
			// A replica does not export its corrupt blocks.
			x, err := c.store.Exporter.Export(w)
			require.NoError(t, err)
			require.True(t, x.Blocks.IsZero())
			f, err := c.fill(w, a)
			require.NoError(t, err)
			require.EqualValues(t, w.Bytes()/record.BlockSize, f.Healed)
		}
		require.EqualValues(t, n+m, c.store.Counts().HealedBlocks)
		require.Zero(t, c.store.Counts().Unhealed)
		c.scrub(0)
		v.check()
		c.checkpoint()
		require.Equal(t, a.digest(), c.digest())
	})
}

// corruptBlocks flips a bit in some of the replica's blocks, and returns the number of blocks
// affected.
func corruptBlocks(t *testing.T, rng *rand.Rand, r *replica) (n int) {
	for _, w := range r.all() {
		for i := range uint32(record.ChunkBlocks) {
			if !w.Blocks.Has(i) || n > 0 && rng.IntN(20) > 0 {
				continue
			}
			off, err := r.store.Offset(w.Blob, i)
			require.NoError(t, err)
			require.NoError(t, r.fs.Flip("r/arena", off+int64(rng.IntN(record.BlockSize)), uint(rng.IntN(8))))
			n++
		}
	}
	return n
}

// TestFillRefuses checks that Fill rejects blocks that fail verification, belong to another
// location, or are too old or too new.
func TestFillRefuses(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 3))
	v, a := newSealed(t, rng)
	defer v.fs.Close()
	v.create()
	ino := v.inos[0]
	v.write(ino, 0, 64<<10)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)
	w, err := c.store.Filler.Want(ino, 0, 3, 1)
	require.NoError(t, err)
	require.EqualValues(t, 64<<10, w.Bytes(), "the whole chunk is requested")
	content := func() store.Content {
		x, err := a.store.Exporter.Export(w)
		require.NoError(t, err)
		return x
	}
	refused := func(x store.Content, want error) {
		t.Helper()
		_, err := c.store.Filler.Fill(x)
		require.ErrorIs(t, err, want)
	}
	x := content()
	x.Data[5000] ^= 1
	refused(x, store.ErrForged)
	x = content() // valid checksum, but invalid authentication tag
	x.Data[5000] ^= 1
	x.Seals[1].CRC = record.Checksum(x.Data[4096:8192])
	refused(x, store.ErrForged)
	x = content() // two swapped seals
	x.Seals[0], x.Seals[1] = x.Seals[1], x.Seals[0]
	refused(x, store.ErrForged)
	x = content()
	x.Data = x.Data[:len(x.Data)-1]
	refused(x, store.ErrMalformed)
	require.EqualValues(t, 16, c.requirePart(a), "no block was stored")

	// The peer's data is first older, and then newer, than the local state.
	old := content()
	v.write(ino, 8192, 4096)
	v.applyAll()
	c.apply(v, v.log.end())
	refused(old, store.ErrBehind)
	_, err = a.store.Exporter.Export(store.Want{Ino: ino, Blob: w.Blob, Last: meta.Change{Epoch: v.epoch, Seq: 1000}, Blocks: w.Blocks})
	require.ErrorIs(t, err, store.ErrBehind)
	v.write(ino, 16384, 4096)
	v.applyAll()
	f, err := c.store.Filler.Fill(content())
	require.NoError(t, err)
	require.Equal(t, store.Filled{Blocks: 14, Newer: 1}, f, "block 2 is already applied; block 4 is too new")
	c.apply(v, v.log.end())
	require.Zero(t, c.requirePart(a))
	v.unlink(ino)
	v.applyAll()
	a.apply(v, v.log.end())
	_, err = a.store.Exporter.Export(w)
	require.ErrorIs(t, err, store.ErrGone)
	late, err := c.store.Exporter.Export(w)
	require.NoError(t, err)
	c.apply(v, v.log.end())
	f, err = c.store.Filler.Fill(late)
	require.NoError(t, err)
	require.Zero(t, f)
}

// TestInstallFails checks that a store cannot be opened after a partial state transfer, until a
// complete transfer is installed.
func TestInstallFails(t *testing.T) {
	v, a := newVolume(t, rand.New(rand.NewPCG(4, 4)))
	defer v.fs.Close()
	v.steps(20)
	v.applyAll()
	c := newReplica(t, v.rng, v.key)
	broken := errors.New("peer disconnected")
	keys := 0
	err := store.Install(c.config(store.Checkpoint{}), a.store.Position(), func() ([]byte, []byte, error) {
		if keys++; keys < 15000 { // enough keys to make Pebble flush some of them
			return meta.InodeKey(meta.Ino(keys)), make([]byte, 100), nil
		}
		return nil, nil, broken
	})
	require.ErrorIs(t, err, broken)
	_, err = store.Open(c.config(store.Checkpoint{}))
	require.ErrorIs(t, err, store.ErrCorrupt)
	for _, keys := range [][]byte{{}, {meta.LocalPrefix, 0}, {99}} {
		err = store.Install(c.config(store.Checkpoint{}), a.store.Position(), func() ([]byte, []byte, error) { return keys, nil, nil })
		require.ErrorIs(t, err, store.ErrMalformed, "%x", keys)
	}
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)
	c.complete(a)
}

// TestInstallOverCorruptMetadata checks that Install replaces metadata that cannot be opened, and
// then treats all data as absent.
func TestInstallOverCorruptMetadata(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 5))
	v, a := newVolume(t, rng)
	defer v.fs.Close()
	v.create()
	v.write(v.inos[0], 0, 300_000)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)
	c.complete(a)
	require.NoError(t, c.store.Close())
	names, err := c.fs.List("r/meta")
	require.NoError(t, err)
	for _, n := range names {
		if strings.HasPrefix(n, "MANIFEST") {
			require.NoError(t, c.fs.Flip("r/meta/"+n, 40, 3))
		}
	}
	_, at := c.super()
	_, err = store.Open(c.config(at))
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)
	p, err := c.store.Filler.Progress(t.Context())
	require.NoError(t, err)
	require.Equal(t, p.Bytes, p.AbsentBytes)
	c.complete(a)
}
