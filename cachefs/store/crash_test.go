package store_test

import (
	"flag"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
)

var points = flag.Int("points", 24, "number of crash points in TestCrashWhileFilled")

// crashImage is a replica's disk as a crash would have left it, with the last index in its journal.
type crashImage struct {
	fs    *faultfs.FS
	upTo  record.Index
	at    string
	power bool
}

// crashRecorder takes a crash image of a disk at every sync, and at a random sample of other calls.
type crashRecorder struct {
	fs   *faultfs.FS
	upTo atomic.Uint64 // the last index passed to Apply, and thus in the journal

	mu     sync.Mutex
	rng    *rand.Rand
	images []crashImage
}

func (w *crashRecorder) hooks() *faultfs.Hooks {
	return &faultfs.Hooks{Before: func(op *faultfs.Op) error { w.take(op, "before"); return nil }, After: func(op *faultfs.Op) { w.take(op, "after") }}
}

func (w *crashRecorder) take(op *faultfs.Op, when string) {
	if op.Kind == faultfs.Read || op.Kind == faultfs.Open {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	sync := op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir
	if !sync && w.rng.IntN(20) > 0 {
		return
	}
	cut := faultfs.Cut(w.rng.IntN(int(faultfs.Cuts)))
	if cut == faultfs.KilledWriting {
		cut = faultfs.Killed
	}
	upTo := record.Index(w.upTo.Load())
	w.images = append(w.images, crashImage{w.fs.Image(w.rng, cut, nil), upTo, when + " " + op.Kind.String() + " of " + op.Path + ", " + cut.String(), cut.Power()})
}

// TestCrashWhileFilled crashes a replica during state transfers, rebuilds, Apply and checkpoints.
// After each crash, the present blocks must be correct, the absent blocks must be fetchable, and
// the rebuilt replica must equal its peer.
func TestCrashWhileFilled(t *testing.T) {
	longtest.Skip(t)
	taken, absent := 0, 0
	for s := uint64(1); taken < *points; s++ {
		if *seed != 0 {
			s = *seed
		}
		n, a := crashWhileFilled(t, s, *points-taken)
		taken, absent = taken+n, absent+a
		if *seed != 0 {
			break
		}
	}
	t.Logf("%d crash points, %d blocks were absent after them", taken, absent)
	if *seed == 0 {
		require.NotZero(t, absent)
	}
}

func crashWhileFilled(t *testing.T, s uint64, most int) (taken, absent int) {
	rng := rand.New(rand.NewPCG(s, 31))
	v, a := newVolume(t, rng)
	v.steps(20)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	w := &crashRecorder{fs: c.fs, rng: rand.New(rand.NewPCG(s, 32))}
	w.upTo.Store(uint64(a.store.Position().Index))
	c.fs.Watch(w.hooks())
	require.NoError(t, c.install(a), "seed %d", s)
	c.open(v, a.store.Position().Index)
	for range 25 {
		v.step()
		switch rng.IntN(8) {
		case 0:
			w.upTo.Store(uint64(v.log.end()))
			c.apply(v, v.log.end())
		case 1: // the replica is offline for a while
			if rng.IntN(2) == 0 {
				c.checkpoint()
			}
			require.NoError(t, c.store.Close())
			v.steps(3)
			v.applyAll()
			w.upTo.Store(uint64(a.store.Position().Index))
			require.NoError(t, c.install(a), "seed %d", s)
			c.open(v, a.store.Position().Index)
		default:
			w.upTo.Store(uint64(v.log.end())) // rebuildStep may apply up to this index
			rebuildStep(t, rng, v, a, c)
		}
	}
	c.fs.Watch(nil)
	require.NoError(t, c.store.Close())
	v.applyAll()
	v.fs.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range w.rng.Perm(len(w.images))[:min(len(w.images), most, 60)] {
		k := w.images[i]
		taken++
		if !t.Run(k.at, func(t *testing.T) { absent += k.recover(t, v, a) }) {
			t.Logf("seed %d, point %d of %d", s, i, len(w.images))
		}
	}
	return taken, absent
}

// recover reopens a replica from a crash image, as a restarted process would, and catches it up
// with its peer.
func (k *crashImage) recover(t *testing.T, v *volume, peer *replica) (absent int) {
	c := &replica{t: t, fs: k.fs, keys: newKeys(t, v.key)}
	if state, _ := c.super(); state == installing {
		require.NoError(t, c.install(peer))
		k.upTo = peer.store.Position().Index
	}
	c.open(v, k.upTo)
	c.invariants()
	c.scrub(0)
	c.apply(v, peer.store.Position().Index)
	c.recall(peer)
	absent = c.requirePart(peer)
	c.complete(peer)
	require.NoError(t, c.store.Close())
	return absent
}
