package replicationtest

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// rotEvery sets how often an image is verified a second time with a bit flipped in the journal: one
// in rotEvery.
const rotEvery = 8

// rot flips one bit in the part of the journal that is known to be synced, and recovers the volume.
// Recovery may either fail or restore an allowed state. Losing data means that it mistook
// corruption for a torn tail. done is false if the journal has no synced bytes.
func (r *crashes) rot(h *History, fs *faultfs.FS, rng *rand.Rand) (done bool, err error) {
	name, off, err := h.syncedByte(fs, rng)
	if err != nil || name == "" {
		return false, err
	}
	if err := fs.Flip(name, off, uint(rng.IntN(8))); err != nil {
		return false, err
	}
	err = h.recoverAndFind()
	h.Stop()
	if !errors.Is(err, errWrongState) {
		return true, nil
	}
	return true, fmt.Errorf("after a bit flip in %s at offset %d: %w", name, off, err)
}

// syncedByte picks a random byte of the journal below the highest sync mark.
func (h *History) syncedByte(fs *faultfs.FS, rng *rand.Rand) (name string, off int64, err error) {
	return h.journalByte(fs, rng, func(s journal.Summary) (from, to journal.LSN) { return s.Start, s.SyncedEnd })
}

// verifyRot verifies an image again with a bit flipped in the journal.
func (r *crashes) verifyRot(g int, h *History, img image, fs *faultfs.FS, rng *rand.Rand) {
	h.setProgress(img.hi, img.lo, img.synced)
	h.fs = fs
	done, err := r.rot(h, fs, rng)
	if done {
		r.point("rot in the journal")
	}
	if err != nil {
		r.violation(fmt.Sprintf("generation %d: %s: states %d to %d: %s", g, img.at, img.lo, img.hi, summarize(err)))
	}
}
