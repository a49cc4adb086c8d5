package replicationtest

import (
	"fmt"
	"slices"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// frozenStates tracks the frozen states (local snapshots) of a history.
type frozenStates struct {
	models sync.Map // expected volume description by name
	taken  int

	mu      sync.Mutex
	durable []string // names of states that were created and are not being dropped
}

// during calls image and returns the names of the frozen states that the image must contain.
func (fs *frozenStates) during(image func()) []string {
	if fs == nil {
		image()
		return nil
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	image()
	return fs.durable
}

// markDurable records that all frozen states of the store, except those in but, must survive a
// crash.
func (fs *frozenStates) markDurable(s *store.Store, but ...*store.Frozen) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.durable = nil
	for _, f := range s.Freezer.Frozen() {
		if !slices.Contains(but, f) {
			fs.durable = append(fs.durable, f.Name)
		}
	}
}

// Freeze syncs the volume and creates a frozen state with the given name.
func (m *Machine) Freeze(name string) *store.Frozen {
	require.NoError(m.t, m.vol.Sync(m.t.Context(), &cachefs.Caller{}))
	f, err := m.group.Freeze(m.t.Context(), func() (store.Label, error) { return store.Label{Name: name}, nil })
	require.NoError(m.t, err)
	return f
}

// DescribeFrozen is like DescribeFS for a frozen state.
func (m *Machine) DescribeFrozen(f *store.Frozen) (state string) {
	require.NoError(m.t, f.Use(func(st *store.FrozenState) error {
		keys := m.keys()
		keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
			b, _, err := st.Get(meta.SaltKey(uint32(i)))
			return b[min(8, len(b)):], err
		})
		state = DescribeFS(m.t, cachefs.ReadOnly(st, keys))
		return nil
	}))
	return state
}

func (h *History) freezeOrDrop() {
	s := h.group.Store()
	all := s.Freezer.Frozen()
	require.Len(h.t, all, len(h.frozen.durable), "a frozen state was dropped unexpectedly")
	if h.rng.IntN(store.MaxFrozen) < len(all) {
		f := pick(h.rng, all)
		h.frozen.markDurable(s, f)
		f.Drop()
		return
	}
	h.frozen.taken++
	name := fmt.Sprint(h.frozen.taken)
	h.frozen.models.Store(name, h.Now())
	h.Freeze(name)
	h.frozen.markDurable(s)
}

// checkFrozen checks that the frozen states named in durable exist, and that every frozen state
// matches the model at the time of its creation. It returns the number of frozen states.
func (h *History) checkFrozen(durable []string) int {
	names := []string{}
	for _, f := range h.group.Store().Freezer.Frozen() {
		was, _ := h.frozen.models.Load(f.Name)
		require.Equal(h.t, was, h.DescribeFrozen(f), "frozen state %s", f.Name)
		names = append(names, f.Name)
	}
	require.Subset(h.t, names, durable, "frozen states")
	return len(names)
}

func (r *crashes) frozenFound(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n > 0 {
		r.found.kind("frozen states compared after these", n)
	}
}
