package replicationtest

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
)

// RunToFailure runs up to n steps and stops when a step fails because the replica has stopped. It
// returns any other failure.
func (h *History) RunToFailure(n int) error {
	for range n {
		if err := h.TryStep(); err != nil {
			if h.Err() == nil {
				return err
			}
			return nil
		}
	}
	return nil
}

// RestartFrom recovers the disk after a simulated process crash and after power cuts. It checks
// that the first keeps all completed operations and that the others keep everything that fsync
// acknowledged.
func (h *History) RestartFrom(fs *faultfs.FS, seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 16))
	fs.Watch(nil)
	images := map[faultfs.Cut]*faultfs.FS{}
	for _, cut := range []faultfs.Cut{faultfs.Killed, faultfs.LoseAll, faultfs.SomeSectors} {
		images[cut] = fs.Image(rng, cut, nil)
	}
	answered, synced := int(h.seen.answered.Load()), int(h.seen.durable.Load())
	h.Stop()
	for cut, img := range images {
		n := &History{Machine: &Machine{t: h.t, fs: img, root: "node", rng: rng, replica: h.replica, key: h.key, tuning: h.tuning,
			ledger: h.ledger}, states: h.states, synced: synced}
		if cut == faultfs.Killed {
			n.synced = answered
		}
		err := checktest.Intact(img, "node", h.key)
		if err == nil {
			err = n.recoverAndFind()
		}
		n.Stop()
		if err != nil {
			return fmt.Errorf("%v, states %d to %d: %s", cut, n.synced, len(n.states)-1, summarize(err))
		}
	}
	return nil
}

// ReadAllUnder reads every file while read faults may be injected, compares the data with the
// model, and returns the number of files that could not be read.
func (h *History) ReadAllUnder() (failed int) {
	for _, path := range h.model.files() {
		err := h.try(func(h *History) {
			a, err := h.vol.Attr(h.ino(path))
			require.NoError(h.t, err)
			got, err := readAll(h.vol, a.Ino, a.Size)
			require.NoError(h.t, err)
			if !slices.Equal(got, h.model.nodes[path].data) {
				panic(fmt.Sprintf("%s: wrong bytes", path))
			}
		})
		if err != nil {
			failed++
		}
	}
	return failed
}
