package cold

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
)

const (
	// sweepBatch is the most idle chunks that one round evicts. It bounds the round's memory, and
	// how long a write to a full disk waits for the next round.
	sweepBatch = 4096
	// scanPace is the volume size, in bytes, that adds a minute to the pause between two scans.
	scanPace = 128 << 30
)

// sweep is the search for idle chunks, which are those that exceed the age limit. It reads only
// local metadata, so a volume without idle chunks on disk makes no bucket requests for it.
type sweep struct {
	uploaded atomic.Pointer[time.Time] // when the last automatic snapshot was stored
	hurry    atomic.Bool               // a snapshot was stored since the last sweep started

	// These fields are guarded by Tier.rounding.
	after    time.Duration // the age limit that lastUse has
	advanced time.Time     // when lastUse was last advanced
	started  time.Time     // when the last sweep started
	cursor   store.Cursor  // where the sweep continues; nil between sweeps
	idle     []store.Want  // the chunks for the next round
	unsent   bool          // the last sweep left chunks that no snapshot has
	failed   bool          // the last sweep ended with an error
}

// scanPause returns the shortest pause between two scans of all chunks. It grows with the volume,
// so that scans take a constant share of a CPU.
func (t *Tier) scanPause() time.Duration {
	st := t.Status()
	return time.Duration((st.Resident+st.Evicted+st.Absent)/scanPace) * time.Minute
}

// trackAge applies changes of the age limit, and periodically advances and saves the last-use
// times. The caller must hold t.rounding.
func (t *Tier) trackAge(ctx context.Context) {
	w, after := &t.sweep, t.after()
	if after != w.after {
		if w.after == 0 {
			t.loadLastUse(after)
		}
		t.lastUse.setLimit(after)
		w.after, w.cursor, w.idle, w.unsent = after, nil, nil, false
	}
	if after == 0 || time.Since(w.advanced) < min(after/periodsPerLimit, max(time.Minute, t.scanPause())) {
		return
	}
	t.warn(ctx, "cannot save last-use times; a restart may delay evictAfter",
		t.withStore(ctx, func(_ context.Context, s *store.Store) error {
			at := s.Position().Acceptance
			if w.advanced = time.Now(); !t.lastUse.advance(meta.Change{Epoch: at.Epoch, Seq: at.Last}) {
				return nil
			}
			return t.saveLastUse()
		}))
}

// stopTrackingAge saves the last-use times for the next process.
func (t *Tier) stopTrackingAge() {
	t.rounding.Lock()
	defer t.rounding.Unlock()
	if t.sweep.after > 0 {
		_ = t.saveLastUse() // the previous file is still usable, or the replica is being removed
	}
}

// sweepIsDue reports whether a sweep should start or continue. The caller must hold t.rounding.
func (t *Tier) sweepIsDue() bool {
	w := &t.sweep
	if w.cursor != nil || w.unsent && w.hurry.Load() {
		return true
	}
	pause := w.after / periodsPerLimit
	if w.unsent || w.failed {
		pause = repinEvery
	}
	return t.lastUse.mayBeIdle() && time.Since(w.started) >= max(pause, t.scanPause()) && t.Status().Resident > 0
}

// findIdle selects the next batch of idle chunks if a sweep is due, and reports whether a batch is
// waiting for a round. The caller must hold t.rounding.
func (t *Tier) findIdle(ctx context.Context) bool {
	w := &t.sweep
	if len(w.idle) > 0 || !t.sweepIsDue() {
		return len(w.idle) > 0
	}
	if w.cursor == nil {
		w.started, w.unsent, w.failed = time.Now(), false, false
		w.hurry.Store(false)
		t.lastUse.learn(t.cfg.PeersHot(ctx)) // the pod's reads since the last call to LearnHot
	}
	err := t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		kept := keepMarks{s: s}
		for {
			page, next, err := s.Evictor.Resident(ctx, w.cursor, sweepBatch/4)
			for i := 0; i < len(page) && err == nil; i++ {
				keep := !t.lastUse.isIdle(page[i])
				if !keep {
					keep, err = kept.has(page[i].Ino)
				}
				if !keep {
					w.idle = append(w.idle, page[i])
				}
			}
			if w.cursor = next; err != nil || next == nil || len(w.idle) > sweepBatch/4*3 {
				return err
			}
		}
	})
	if err != nil {
		w.abort()
		t.warn(ctx, "cannot search for data that exceeds evictAfter, retrying", err)
	}
	return len(w.idle) > 0
}

func (w *sweep) abort() { w.cursor, w.idle, w.failed = nil, nil, true }

// evictIdle evicts the batch that findIdle has selected.
func (r *round) evictIdle(ctx context.Context) error {
	t, w := r.t, &r.t.sweep
	if err := r.prepare(ctx); err != nil {
		return err
	}
	unsent := false
	for _, c := range w.idle {
		if r.from == nil || isAfter(c.Last, meta.Change{Epoch: r.from.Position.Epoch, Seq: r.from.Position.Seq}) {
			unsent = true
			continue
		}
		evicted, complete, err := r.evict(ctx, c, func(now store.Want) bool { return !t.lastUse.isIdle(now) })
		if err != nil {
			return err
		}
		r.Evicted, unsent = r.Evicted+evicted, unsent || !complete
	}
	w.idle, w.unsent = nil, w.unsent || unsent
	// A snapshot has everything that can become idle within the age limit, so another one in that
	// time would not help.
	if last := w.uploaded.Load(); unsent && (last == nil || time.Since(*last) >= w.after) {
		r.Unsent = true
	}
	return nil
}
