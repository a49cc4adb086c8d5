package catchup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// Filler brings content from peers: what a reader needs at once, and what is absent or bad in the background.
type Filler struct {
	Config
	installed   chan struct{} // has an element when there is a new state
	scrubWanted chan struct{} // has an element when kept content is to be scrubbed
	tier        atomic.Value  // Tier
	slowPeer    atomic.Uint64 // the peer that timed out last; it is asked after the others

	mu       sync.Mutex
	progress store.Progress
	filled   int64                     // bytes, when progress was counted
	fetching map[chunkID]chan struct{} // closed when the fetch is over
}

// NewFiller returns one that fetches on demand until Run is called.
func NewFiller(cfg Config) *Filler {
	return &Filler{Config: cfg, installed: make(chan struct{}, 1), scrubWanted: make(chan struct{}, 1),
		fetching: map[chunkID]chan struct{}{}}
}

// FillStatus is how far a replica is with content that it did not have, and what it found of its own to be
// bad.
type FillStatus struct {
	Complete bool
	store.Progress
	store.Counts
}

const (
	// FillPause is between two attempts.
	FillPause = 100 * time.Millisecond
	// fillUnsaved bytes are filled between two checkpoints: their seals are in memory until then.
	fillUnsaved = 32 << 20
)

// Run fills whatever state the replica has or gets, until the context ends.
func (f *Filler) Run(ctx context.Context) {
	for ctx.Err() == nil {
		err, pause := f.Attempt(ctx), FillPause
		if errors.Is(err, errNoSpace) {
			pause = f.spaceRetryDelay()
		} else if err != nil && ctx.Err() == nil && !errors.Is(err, local.ErrUnavailable) {
			f.Replica.Logger.Warn("rebuild incomplete, retrying", "err", err)
		}
		var unfinished <-chan time.Time
		if f.Log.Restore.Incomplete() {
			unfinished = time.After(pause)
		}
		select {
		case <-ctx.Done():
		case <-f.installed:
		case <-unfinished:
		}
	}
}

func (f *Filler) wake() { signal(f.installed) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Attempt goes once through what is absent.
func (f *Filler) Attempt(ctx context.Context) error {
	ctx, done, err := f.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer done()
	s := f.Replica.Store()
	if s.Complete() {
		return nil
	}
	keptContent := s.Counts().ResidentBytes > s.Counts().FilledBytes
	if free, err := f.FreeSpace(); err == nil && free <= 0 && f.Status().AbsentBytes > 0 {
		return errNoSpace // without scanning the metadata again
	}
	if err := f.fillAbsent(ctx, s); err != nil {
		return err
	}
	if err := f.Apply.AwaitCheckpoint(ctx); err != nil { // what was filled counts when it is durable
		return err
	}
	err = f.countAbsent(ctx, s)
	if s.Complete() && keptContent {
		signal(f.scrubWanted)
	}
	return err
}

// countAbsent counts what is absent.
func (f *Filler) countAbsent(ctx context.Context, s *store.Store) error {
	filled := s.Counts().FilledBytes
	progress, err := s.Progress(ctx)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.progress, f.filled = progress, filled
	return nil
}

// Status is how far this replica is. Between two counts what was filled is taken off.
func (f *Filler) Status() FillStatus {
	s := f.Replica.Store()
	if s == nil || f.Replica.ReplacingState() {
		return FillStatus{}
	}
	st := FillStatus{Complete: s.Complete(), Counts: s.Counts()}
	f.mu.Lock()
	defer f.mu.Unlock()
	st.Progress = f.progress
	if st.AbsentBytes -= min(st.AbsentBytes, st.FilledBytes-f.filled); st.Complete {
		st.AbsentBytes, st.AbsentChunks = 0, 0
	}
	return st
}

// Filled tells whether this replica may become a voter: it has all content, and has applied what the group
// has committed. A witness must only know the group.
func (f *Filler) Filled() bool {
	r, s := f.Replica, f.Log.Status()
	if r.IsWitness() {
		return r.Err() == nil && s.Leader != 0 && len(s.Voters) > 0
	}
	applied := uint64(r.Applied())
	near := s.Known && applied > 0 && (applied+members.Near >= s.Target || applied >= s.Settled)
	return near && r.Err() == nil && !f.Log.Restore.Incomplete()
}
