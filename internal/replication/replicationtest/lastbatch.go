package replicationtest

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// LastBatches explores the one kind of corruption that cannot be distinguished from a crash: bit
// rot in the last batch of the journal. That batch was synced, acknowledged and applied, but no
// later sync mark covers it, so the recovered log ends before entries that were already applied.
//
// Recovery must either reject the volume or produce a state of the history that includes everything
// before that batch. All content must be readable, except in files that the lost operations wrote
// to.
type LastBatches struct {
	Seed      uint64
	Batches   int // number of batches in the history; 0 means 12
	StopEarly bool
}

// batches is a running exploration.
type batches struct {
	LastBatches
	h      *History
	models []*model // the model before the last batch and after each of its operations
	found  *Found
	rng    *rand.Rand
}

// Run runs the exploration and returns its result.
func (l LastBatches) Run(t testing.TB) *Found {
	if l.Batches == 0 {
		l.Batches = 12
	}
	fs := NewDisk(t, l.Seed)
	tuning := Small
	tuning.MaxDelay = time.Hour // only an fsync ends a batch
	b := &batches{LastBatches: l, found: &Found{Histories: 1}, rng: rand.New(rand.NewPCG(l.Seed, 17)),
		h: newHistory(t, rand.New(rand.NewPCG(l.Seed, 0)), fs, "node", tuning)}
	defer b.h.Stop()
	for range l.Batches {
		b.batch()
		_, err := b.h.group.Recover(t.Context()) // used only to wait until everything is applied
		require.NoError(t, err)
		img := fs.Image(b.rng, faultfs.Killed, nil)
		for range 4 {
			b.rot(img.Image(b.rng, faultfs.Killed, nil))
		}
		if l.StopEarly && len(b.found.Violations) > 0 {
			break
		}
	}
	b.found.Nonces = b.h.Nonces()
	return b.found
}

// batch runs up to 12 operations, stopping after an fsync. If they changed nothing, the previous
// batch is still the last one in the journal.
func (b *batches) batch() {
	before := b.h.model.clone()
	later := []*model{}
	for range 1 + b.rng.IntN(12) {
		require.NoError(b.h.t, b.h.TryStep())
		later = append(later, b.h.model.clone())
		if b.h.acknowledged {
			break
		}
	}
	if len(b.models) == 0 || slices.ContainsFunc(later, func(m *model) bool { return m.String() != before.String() }) {
		b.models = []*model{before}
	}
	b.models = append(b.models, later...)
}

// rot flips one bit in the last batch, recovers the volume and checks the result.
func (b *batches) rot(fs *faultfs.FS) {
	name, off, err := b.h.journalByte(fs, b.rng, func(s journal.Summary) (from, to journal.LSN) { return max(s.SyncedEnd, s.Start), s.End })
	if err == nil && name == "" {
		return // a later checkpoint has covered the batch with a sync mark
	}
	require.NoError(b.h.t, err)
	require.NoError(b.h.t, fs.Flip(name, off, uint(b.rng.IntN(8))))
	h := &History{Machine: &Machine{t: b.h.t, fs: fs, root: "node", rng: b.rng, replica: b.h.replica, key: b.h.key, tuning: b.h.tuning,
		ledger: b.h.ledger}}
	var got string
	var unreadable map[string]bool
	err = h.try(func(h *History) {
		h.Start(false)
		got, unreadable = describeFS(h.t, h.vol)
	})
	h.Stop()
	b.found.Points++
	at := fmt.Sprintf("%s at %d", name, off)
	switch {
	case err == nil:
		b.found.kind(b.classify(at, got, unreadable), 1)
	case strings.Contains(err.Error(), store.ErrCorrupt.Error()), strings.Contains(err.Error(), cachefs.ErrNotFormatted.Error()):
		b.found.kind("refused", 1)
	default:
		b.violation(at, summarize(err))
	}
}

// classify finds the model that matches the recovered volume and returns the kind of outcome. Only
// the size of an unreadable file is known, so more than one model may match.
func (b *batches) classify(at, got string, unreadable map[string]bool) string {
	last, wrong := len(b.models)-1, "the volume matches no state since the previous fsync"
	for k := last; k >= 0; k-- {
		if b.models[k].without(unreadable) != got {
			continue
		}
		unexplainedEIO := b.unexplainedEIO(k, unreadable)
		switch {
		case unexplainedEIO != "":
			wrong = fmt.Sprintf("at most %d of %d operations are lost and none of them wrote to %s, "+
				"but reading it fails with EIO", last-k, last, unexplainedEIO)
		case k == last:
			return "everything is there"
		case len(unreadable) > 0:
			return "a prefix, without the content of files that lost operations wrote to"
		default:
			return "a prefix"
		}
	}
	b.violation(at, wrong)
	return "wrong"
}

func (b *batches) violation(at, what string) {
	b.found.Violations = append(b.found.Violations, fmt.Sprintf("seed %d: after a bit flip in %s: %s", b.Seed, at, what))
}

// unexplainedEIO returns an unreadable file of state k that no later operation wrote to, or "" if
// there is none.
func (b *batches) unexplainedEIO(k int, unreadable map[string]bool) string {
	for path := range unreadable {
		if !b.written(b.models[k].nodes[path], b.models[k+1:]) {
			return path
		}
	}
	return ""
}

// written reports whether the content of file n changed in any of the later states.
func (b *batches) written(n *modelNode, later []*model) bool {
	for _, m := range later {
		for _, o := range m.nodes {
			if o.id == n.id && o.changes != n.changes {
				return true
			}
		}
	}
	return false
}

// journalByte picks a random byte of the journal within the range that pick returns. It returns an
// empty name if the range is empty.
func (h *History) journalByte(fs disk.FS, rng *rand.Rand, pick func(journal.Summary) (from, to journal.LSN)) (name string, off int64, err error) {
	copies, err := diskdir.InspectSuper(fs, h.DiskDir())
	if err != nil {
		return "", 0, err
	}
	super, err := copies.Disk()
	if err != nil {
		return "", 0, err
	}
	id, err := super.Identity()
	if err != nil {
		return "", 0, err
	}
	dir := filepath.Join(h.DiskDir(), "journal")
	sum, err := journal.Scan(journal.Options{FS: fs, Dir: dir, DiskID: id, SegmentBytes: super.SegmentBytes},
		func(journal.Frame) error { return nil })
	if err != nil || sum.Segments == 0 {
		return "", 0, err
	}
	from, to := pick(sum)
	if to <= from {
		return "", 0, nil
	}
	at := int64(from) + rng.Int64N(int64(to-from))
	return filepath.Join(dir, fmt.Sprintf("%016x.seg", at/super.SegmentBytes)), at % super.SegmentBytes, nil
}
