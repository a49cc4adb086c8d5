package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// TryStep is like Step for a disk that may fail. It writes a note of the resulting state before the
// operation begins. A failed step may or may not have taken effect, and ends the history.
func (h *History) TryStep() (err error) {
	seed := h.rng.Uint64()
	plan := &History{Machine: &Machine{t: h.t, rng: stepRand(seed)}, model: h.model.clone(), planning: true}
	// Run the step on a clone of the model first. An assertion fails if noopVolume accepts an
	// operation that a real volume rejects; the model is then unchanged, as it should be.
	_ = plan.try((*History).step)
	next := plan.model.String()
	h.noteState(next)
	rng := h.rng
	h.rng = stepRand(seed)
	h.syncing = false
	err = h.try((*History).step)
	h.rng = rng
	if err != nil {
		return err
	}
	require.Equal(h.t, next, h.model.String())
	last := len(h.states) - 1
	h.seen.answered.Store(int64(last))
	h.notes.write(h.t, note{At: h.notes.at(), Answered: &last})
	if h.acknowledged {
		h.noteSynced(last)
	}
	return nil
}

// FailedSync reports whether the last step was an fsync that failed.
func (h *History) FailedSync() bool { return h.syncing && !h.acknowledged }

// NoteSynced records that all completed operations are durable. Call it after a successful Sync.
func (h *History) NoteSynced() { h.noteSynced(int(h.seen.answered.Load())) }

func stepRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 3)) }

// try runs part of a history and returns a failed assertion as an error instead of ending the test.
func (h *History) try(part func(*History)) (err error) {
	t := h.t
	a := &attempt{TB: t}
	h.t = a
	defer func() {
		h.t = t
		if r := recover(); r != nil {
			if r != any(a) {
				panic(r)
			}
			err = a.err
		}
	}()
	part(h)
	return a.err
}

// attempt is a testing.TB that records failures in err.
type attempt struct {
	testing.TB
	err error
}

func (a *attempt) Errorf(format string, args ...any) {
	a.err = errors.Join(a.err, fmt.Errorf(format, args...))
}

func (a *attempt) FailNow() { panic(a) }

func (m *model) clone() *model {
	c := &model{nodes: map[string]*modelNode{}}
	copies := map[*modelNode]*modelNode{}
	for path, n := range m.nodes {
		if copies[n] == nil {
			k := *n
			k.xattrs = maps.Clone(n.xattrs)
			copies[n] = &k
		}
		c.nodes[path] = copies[n]
	}
	return c
}

// noopVolume is a volume that accepts every operation and stores nothing.
type noopVolume struct{}

func (noopVolume) Lookup(meta.Ino, string) (a cachefs.Attr, err error) { return a, nil }

func (noopVolume) Create(*cachefs.Caller, meta.Ino, string, cachefs.Node) (a cachefs.Attr, err error) {
	return a, nil
}

func (noopVolume) Link(*cachefs.Caller, meta.Ino, meta.Ino, string) (a cachefs.Attr, err error) {
	return a, nil
}

func (noopVolume) Unlink(*cachefs.Caller, meta.Ino, string) error { return nil }

func (noopVolume) Rmdir(*cachefs.Caller, meta.Ino, string) error { return nil }

func (noopVolume) Rename(*cachefs.Caller, meta.Ino, string, meta.Ino, string, uint32) error {
	return nil
}

func (noopVolume) Forget(meta.Ino, uint64) {}

func (noopVolume) Write(_ *cachefs.Caller, _ meta.Ino, _ uint64, data []byte, _ bool) (int, error) {
	return len(data), nil
}

func (noopVolume) SetAttr(*cachefs.Caller, meta.Ino, cachefs.SetAttr) (a cachefs.Attr, err error) {
	return a, nil
}

func (noopVolume) Fallocate(*cachefs.Caller, meta.Ino, uint32, uint64, uint64) error { return nil }

func (noopVolume) CopyRange(_ *cachefs.Caller, _ meta.Ino, _ uint64, _ meta.Ino, _, n uint64) (int, error) {
	return int(n), nil
}

func (noopVolume) SetXattr(*cachefs.Caller, meta.Ino, string, []byte, uint32) error { return nil }

func (noopVolume) RemoveXattr(*cachefs.Caller, meta.Ino, string) error { return nil }

func (noopVolume) Sync(context.Context, *cachefs.Caller) error { return nil }
