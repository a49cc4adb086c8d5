package store_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
)

const sealPath, arenaPath = "r/" + store.SealFileName, "r/arena"

// sealsByPlace counts the blocks whose seals are in Pebble and in the seal file.
func (r *replica) sealsByPlace() (inPebble, filed int) {
	require.NoError(r.t, r.store.Scan([]byte{meta.LocalPrefix}, []byte{0xff}, func(key, value []byte) error {
		l, err := store.DecodeLocal(key, value)
		if l.Residency != nil {
			filed += l.Residency.Filed.Count()
		}
		for i := 0; l.Seals != nil && i < len(l.Seals.Seals); i++ {
			if !l.Seals.Seals[i].IsZero() {
				inPebble++
			}
		}
		return err
	}))
	return inPebble, filed
}

func (r *replica) requireSeals(inPebble, filed int) {
	r.t.Helper()
	a, b := r.sealsByPlace()
	require.Equal(r.t, [2]int{inPebble, filed}, [2]int{a, b}, "seals in Pebble and in the seal file")
}

// restart reopens the replica after a checkpoint, so that it has nothing in memory.
func (r *replica) restart(v *volume) {
	r.checkpoint()
	require.NoError(r.t, r.store.Close())
	r.open(v, v.log.end())
}

func (r *replica) readFile(path string, off int64, n int) []byte {
	f, err := r.fs.Open(path)
	require.NoError(r.t, err)
	defer f.Close()
	b := make([]byte, n)
	_, err = f.ReadAt(b, off)
	require.NoError(r.t, err)
	return b
}

func (r *replica) writeFile(path string, off int64, b []byte) {
	f, err := r.fs.OpenReadWrite(path, disk.Category)
	require.NoError(r.t, err)
	_, err = f.WriteAt(b, off)
	require.NoError(r.t, err)
	require.NoError(r.t, f.Sync())
	require.NoError(r.t, f.Close())
}

// withChunks returns an encrypted volume with one file of full chunks, and a follower that has applied it.
func withChunks(t *testing.T, chunks int, format1 bool) (v *volume, owner, follower *replica) {
	rng := rand.New(rand.NewPCG(5, 2))
	v, owner = newSealed(t, rng)
	v.create()
	for i := range chunks {
		v.write(v.inos[0], i<<20, 1<<20)
	}
	v.applyAll()
	follower = newReplica(t, rng, v.key)
	follower.format1 = format1
	follower.open(v, 0)
	follower.apply(v, v.log.end())
	t.Cleanup(func() {
		v.fs.Close()
		require.NoError(t, owner.store.Close())
		require.NoError(t, follower.store.Close())
	})
	return v, owner, follower
}

// overwrite writes one block of the volume's first file on all given replicas.
func (v *volume) overwrite(block int, followers ...*replica) {
	v.write(v.inos[0], block*record.BlockSize, record.BlockSize)
	v.applyAll()
	for _, r := range followers {
		r.apply(v, v.log.end())
	}
}

func TestConversion(t *testing.T) {
	const chunks, blocks = 3, 3 * record.ChunkBlocks
	v, owner, r := withChunks(t, chunks, true)
	owner.requireSeals(0, blocks)
	r.requireSeals(blocks, 0)
	require.False(t, r.store.HasSealFile())

	require.NoError(t, r.store.SealMover.CreateSealFile())
	v.overwrite(7, r)
	r.checkpoint() // completes the pass
	r.requireSeals(0, blocks)
	require.False(t, r.store.SealMover.SealsToMove())
	require.Equal(t, owner.digest(), r.digest())
	r.restart(v)
	require.Equal(t, owner.digest(), r.digest())
	r.scrub(0)
}

func TestConversionResumesAfterARestart(t *testing.T) {
	v, _, r := withChunks(t, 2, true)
	r.checkpoint()
	require.NoError(t, r.store.SealMover.CreateSealFile())
	require.NoError(t, r.store.Close())
	r.format1 = false
	r.open(v, v.log.end())
	require.True(t, r.store.SealMover.SealsToMove())
	require.Equal(t, 2, r.moveSeals())
}

// TestReplayKeepsFrozenSeals replays a punch that includes an empty group. That group is then the only
// filed one of its page, but the frozen state needs the others.
func TestReplayKeepsFrozenSeals(t *testing.T) {
	v, _, r := withChunks(t, 1, false)
	punch := func(blocks int) {
		v.punch(v.inos[0], 0, blocks*record.BlockSize)
		v.applyAll()
		r.apply(v, v.log.end())
	}
	punch(sealfile.GroupSeals)
	_, was := r.freeze("before")
	punch(store.SealPageBlocks)
	_, err := r.store.Checkpoint() // flushes the metadata; the position is not saved, as in a crash
	require.NoError(t, err)
	require.NoError(t, r.store.Close())

	r.open(v, v.log.end())
	require.Zero(t, was.countMissing(t, r.store.Freezer.Frozen()[0]))
	r.scrub(0)
}

func TestSmallFilesKeepTheirSealsInPebble(t *testing.T) {
	v, owner, _ := withChunks(t, 0, false)
	v.write(v.inos[0], 0, 2*record.BlockSize)
	v.applyAll()
	owner.checkpoint()
	owner.requireSeals(2, 0)
	v.write(v.inos[0], 2*record.BlockSize, 10*record.BlockSize)
	v.applyAll()
	owner.checkpoint()
	owner.requireSeals(0, 12)
	v.check()
}

// TestOneReadFindsASeal checks that the cost of finding a seal does not depend on the size of the volume.
func TestOneReadFindsASeal(t *testing.T) {
	longtest.Skip(t)
	for _, chunks := range []int{6, 60} {
		v, _, r := withChunks(t, chunks, false)
		r.restart(v)
		all := r.all()
		for _, w := range all { // loads the residencies
			_, err := r.store.Locate(w.Blob, 0, 1)
			require.NoError(t, err)
		}
		var reads, bytes atomic.Int64
		r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if op.Kind == faultfs.Read && op.Base() == store.SealFileName {
				reads.Add(1)
				bytes.Add(int64(op.Len))
			}
			return nil
		}})
		for _, w := range all {
			_, err := r.store.Locate(w.Blob, 200, 1)
			require.NoError(t, err)
		}
		r.fs.Watch(nil)
		require.EqualValues(t, chunks, reads.Load())
		require.EqualValues(t, chunks*4096, bytes.Load())
	}
}

// TestWrongSealsAreDetected covers invariant I7 for the seal file. A state transfer must then drop only
// the affected blob.
func TestWrongSealsAreDetected(t *testing.T) {
	const block = 9
	for name, corrupt := range map[string]func(r *replica, oldSeals, oldBlock []byte){
		"a lost write of the seal": func(r *replica, oldSeals, _ []byte) { r.writeFile(sealPath, 0, oldSeals) },
		"lost writes of the seal and its block": func(r *replica, oldSeals, oldBlock []byte) {
			r.writeFile(sealPath, 0, oldSeals)
			r.writeFile(arenaPath, store.BlockOffset(0, block), oldBlock)
		},
		"the page of another blob": func(r *replica, _, _ []byte) {
			r.writeFile(sealPath, 0, r.readFile(sealPath, sealfile.SlotBytes, 4096))
		},
		"two groups swapped": func(r *replica, _, _ []byte) {
			b := r.readFile(sealPath, 0, 512)
			r.writeFile(sealPath, 0, append(bytes.Clone(b[256:]), b[:256]...))
		},
		"a flipped bit": func(r *replica, _, _ []byte) { require.NoError(t, r.fs.Flip(sealPath, 4000, 1)) },
		"zeros":         func(r *replica, _, _ []byte) { r.writeFile(sealPath, 0, make([]byte, 4096)) },
	} {
		t.Run(name, func(t *testing.T) {
			v, owner, r := withChunks(t, 3, false)
			r.checkpoint()
			oldSeals := r.readFile(sealPath, 0, 4096)
			oldBlock := r.readFile(arenaPath, store.BlockOffset(0, block), record.BlockSize)
			v.overwrite(block, r)
			r.restart(v)
			corrupt(r, oldSeals, oldBlock)

			_, err := r.store.Locate(owner.all()[0].Blob, block, 1)
			require.ErrorIs(t, err, store.ErrCorrupt)
			require.ErrorIs(t, err, sealfile.ErrMismatch)
			require.False(t, r.store.Stopped(), "without a peer, the other data must stay readable")

			require.NoError(t, r.store.Close())
			require.NoError(t, r.install(owner))
			r.open(v, owner.store.Position().Index)
			require.Equal(t, record.ChunkBlocks, r.requirePart(owner))
			r.complete(owner)
			r.requireSeals(0, 3*record.ChunkBlocks)
		})
	}
}

func TestScrubReadsSealsFromTheDisk(t *testing.T) {
	_, _, r := withChunks(t, 1, false)
	r.checkpoint() // the seals stay in memory
	r.store.SetReplaceable(true)
	require.NoError(t, r.fs.Flip(sealPath, 5000, 1))
	_, err := r.store.Scrubber.Scrub(t.Context(), nil, 0, func(store.Want) error { return nil })
	require.ErrorIs(t, err, sealfile.ErrMismatch)
	require.True(t, r.store.Stopped(), "a state transfer must repair the replica")
}

func TestUnreadableSealsAreRepairedOnlyOnAWorkingDisk(t *testing.T) {
	v, owner, r := withChunks(t, 3, false)
	r.restart(v)
	r.store.SetReplaceable(true)
	var rewritten, writable atomic.Bool
	r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		switch badPage := strings.HasSuffix(op.Path, sealPath) && op.Off < 4096 && !rewritten.Load(); {
		case badPage && op.Kind == faultfs.Punch:
			rewritten.Store(true)
		case badPage && (op.Kind == faultfs.Read || op.Kind == faultfs.Write), op.Kind == faultfs.Create && !writable.Load():
			return &os.PathError{Op: op.Kind.String(), Path: op.Path, Err: syscall.EIO}
		}
		return nil
	}})
	for _, works := range []bool{false, true} {
		writable.Store(works)
		_, err := r.store.Scrubber.Scrub(t.Context(), nil, 0, func(store.Want) error { return nil })
		require.ErrorIs(t, err, syscall.EIO)
		require.Equal(t, works, r.store.Stopped(), "%v", err)
	}
	require.NoError(t, r.store.Close())
	require.NoError(t, r.install(owner))
	r.open(v, owner.store.Position().Index)
	require.Equal(t, record.ChunkBlocks, r.requirePart(owner))
	r.complete(owner)
	r.requireSeals(0, 3*record.ChunkBlocks)
}

func TestMissingSealFileIsCorruption(t *testing.T) {
	v, owner, r := withChunks(t, 1, false)
	r.checkpoint()
	require.NoError(t, r.store.Close())
	require.NoError(t, r.fs.Remove(sealPath))
	_, at := r.super()
	_, err := store.Open(r.config(at))
	require.ErrorIs(t, err, store.ErrCorrupt)

	require.NoError(t, r.install(owner))
	r.open(v, owner.store.Position().Index)
	r.complete(owner)
}

// TestEarlierStatesKeepTheirSeals changes and frees filed blobs while a frozen state or a Snapshot exists.
func TestEarlierStatesKeepTheirSeals(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *replica) (digest func() (store.Digest, error), end func()){
		"snapshot": func(t *testing.T, r *replica) (func() (store.Digest, error), func()) {
			view, err := r.store.Snapshot()
			require.NoError(t, err)
			return func() (store.Digest, error) { return view.Digest(context.Background()) },
				func() { require.NoError(t, view.Close()) }
		},
		"frozen state": func(t *testing.T, r *replica) (func() (store.Digest, error), func()) {
			r.checkpoint()
			f, err := r.store.Freezer.Freeze(store.Label{Name: "s"})
			require.NoError(t, err)
			return func() (d store.Digest, _ error) {
				return d, f.Use(func(st *store.FrozenState) error {
					view, err := st.Snapshot()
					require.NoError(t, err)
					defer view.Close()
					d, err = view.Digest(context.Background())
					return err
				})
			}, f.Drop
		},
	} {
		t.Run(name, func(t *testing.T) {
			v, owner, r := withChunks(t, 3, false)
			want := owner.digest()
			digest, end := open(t, r)
			v.overwrite(1, r)
			v.write(v.inos[0], 1<<20, 1<<20) // frees a blob
			v.overwrite(2, r)
			r.checkpoint()
			require.NoError(t, r.store.Reclaimer.Reclaim(r.store.Position().Index, true))
			got, err := digest()
			require.NoError(t, err)
			require.Equal(t, want, got)
			r.requireSeals(8+record.ChunkBlocks, 2*record.ChunkBlocks-8)

			end()
			require.Equal(t, 2, r.moveSeals())
			r.requireSeals(0, 3*record.ChunkBlocks)
			r.restart(v)
			require.Equal(t, owner.digest(), r.digest())
		})
	}
}

func TestFreedSealsReturnTheirSpace(t *testing.T) {
	v, _, r := withChunks(t, 2, false)
	r.checkpoint()
	require.NotEqual(t, make([]byte, sealfile.SlotBytes), r.readFile(sealPath, 0, sealfile.SlotBytes))
	v.truncate(v.inos[0], 0)
	v.applyAll()
	r.apply(v, v.log.end())
	r.checkpoint()
	require.NoError(t, r.store.Reclaimer.Reclaim(r.store.Position().Index, true))
	require.Equal(t, make([]byte, 2*sealfile.SlotBytes), r.readFile(sealPath, 0, 2*sealfile.SlotBytes))
}

// TestCrashWhileConverted crashes a replica that applies records, takes checkpoints, serves Snapshots and
// converts between the formats. After each crash, it must equal its peer.
func TestCrashWhileConverted(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, owner := newVolume(t, rng)
		r := newReplica(t, rng, v.key)
		r.format1 = true
		r.open(v, 0)
		w := &crashRecorder{fs: r.fs, rng: rand.New(rand.NewPCG(rng.Uint64(), 32))}
		r.fs.Watch(w.hooks())
		moved := 0
		for step := range 60 {
			v.steps(2)
			v.applyAll()
			w.upTo.Store(uint64(v.log.end()))
			if step%5 == 1 { // the changes go to Pebble
				view, err := r.store.Snapshot()
				require.NoError(t, err)
				r.apply(v, v.log.end())
				require.NoError(t, view.Close())
			}
			r.apply(v, v.log.end())
			switch {
			case step == 5:
				require.NoError(t, r.store.SealMover.CreateSealFile())
			case rng.IntN(8) == 0:
				r.checkpoint()
			case rng.IntN(3) == 0:
				moved += r.moveSeals()
			}
		}
		require.NotZero(t, moved)
		r.fs.Watch(nil)
		require.NoError(t, r.store.Close())
		v.fs.Close()
		v.applyAll()
		for _, i := range w.rng.Perm(len(w.images))[:min(len(w.images), *points)] {
			k := w.images[i]
			t.Run(k.at, func(t *testing.T) { require.Zero(t, k.recover(t, v, owner)) })
		}
		require.NoError(t, owner.store.Close())
	})
}
