package catchup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/telemetry"
)

// Filler fetches missing and corrupt content from peers: on demand for reads, and in the background
// for rebuilds and scrubs.
type Filler struct {
	Config
	installed   chan struct{} // signaled when a transferred state has been installed
	scrubWanted chan struct{} // signaled to scrub the content that survived a state transfer
	tier        atomic.Value  // holds a Tier
	slowPeer    atomic.Uint64 // the peer that timed out last; it is asked after the others

	search       originSearch  // used only by Attempt
	saved        time.Time     // when Attempt last requested a checkpoint for copied blocks
	copiedInTerm atomic.Uint64 // the last term in which this replica, as the leader, ran copyDownloaded

	mu       sync.Mutex
	progress store.Progress
	filled   int64                     // the store's FilledBytes when progress was computed
	fetching map[chunkID]chan struct{} // fetches in progress; the channel is closed on completion
}

// NewFiller returns a Filler. It fetches only on demand until Run starts the background rebuild.
func NewFiller(cfg Config) *Filler {
	return &Filler{Config: cfg, installed: make(chan struct{}, 1), scrubWanted: make(chan struct{}, 1),
		fetching: map[chunkID]chan struct{}{},
		search:   originSearch{retry: backoff.Exponential{First: FillPause, Max: 30 * time.Second}}}
}

// FillStatus describes the progress of a replica's rebuild, and the corruption that it has found in
// its own content.
type FillStatus struct {
	Complete bool
	store.Progress
	store.Counts
}

const (
	// FillPause is the delay between two rebuild attempts.
	FillPause = 100 * time.Millisecond
	// fillUnsaved is the number of rebuilt bytes after which they are saved. The seals of those
	// blocks stay in memory until then.
	fillUnsaved = 32 << 20
)

// Run rebuilds missing content, at startup and after every state transfer, until the context is
// done.
func (f *Filler) Run(ctx context.Context) {
	for ctx.Err() == nil {
		err, pause := f.Attempt(ctx), FillPause
		if errors.Is(err, errNoSpace) {
			pause = f.spaceRetryDelay()
		} else if err != nil && ctx.Err() == nil && !errors.Is(err, local.ErrUnavailable) && !f.leftToRestore(err) {
			f.Replica.Logger.Warn("rebuild incomplete, retrying", "err", err)
		}
		var unfinished <-chan time.Time
		if status := f.Status(); f.Log.Restore.Incomplete() {
			unfinished = time.After(pause)
		} else if !status.Complete { // the replica is covered
			unfinished = time.After(max(pause, copyPause+time.Duration(status.Chunks)*copyPausePerChunk))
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

// Attempt makes one pass over the missing content and fetches it.
func (f *Filler) Attempt(ctx context.Context) error {
	ctx, done, err := f.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer done()
	s := f.Replica.Store()
	if s.Filler.Complete() {
		return nil
	}
	before := s.Counts()
	keptContent := before.ResidentBytes+before.EvictedBytes > before.FilledBytes
	if at, pinned := f.pinnedOrigin(ctx, s); pinned {
		return f.attemptBesideOrigin(ctx, s, at)
	}
	if free, err := f.FreeSpace(); err == nil && free <= 0 && f.Status().AbsentBytes > 0 {
		return errNoSpace // avoid scanning the metadata again while the disk is full
	}
	if err := f.traced("rebuild.content", s, func() error { return f.fillAbsent(ctx, s) }); errors.Is(err, errHasOrigin) {
		return nil
	} else if err != nil {
		return err
	}
	if err := f.Apply.AwaitNewCheckpoint(ctx); err != nil { // rebuilt content counts only once it is durable
		return err
	}
	err = f.countAbsent(ctx, s)
	if !s.Filler.Complete() {
		return err
	}
	f.Replica.Logger.Info("rebuild complete; the replica has all content", "bytes", s.Counts().FilledBytes)
	if keptContent {
		signal(f.scrubWanted)
	}
	return err
}

// attemptBesideOrigin is Attempt for a replica that has pinned its origin. Most such passes copy
// little, so they do not wait for a checkpoint.
func (f *Filler) attemptBesideOrigin(ctx context.Context, s *store.Store, at meta.Change) error {
	if err := errors.Join(f.fillBesideOrigin(ctx, s, at), f.countAbsent(ctx, s)); err != nil || s.Filler.Complete() {
		return err
	}
	if f.Status().AbsentChunks == 0 {
		return errors.Join(f.Apply.AwaitNewCheckpoint(ctx), f.countAbsent(ctx, s))
	}
	if s.Counts().UnsavedBytes > 0 && time.Since(f.saved) >= checkpointEvery {
		f.saved = time.Now()
		f.Apply.RequestCheckpoint()
	}
	return nil
}

// traced records a pass as a span, unless it fetched nothing: such passes are repeated ten times a
// second for as long as no peer is available.
func (f *Filler) traced(name string, s *store.Store, pass func() error) error {
	span, before := f.Replica.StartSpan(name), s.Counts().FilledBytes
	err := pass()
	if fetched := s.Counts().FilledBytes - before; fetched > 0 {
		span.SetAttributes(attribute.Int64("remora.rebuild.bytes", fetched))
		telemetry.End(span, err)
	}
	return err
}

// countAbsent recounts the missing content.
func (f *Filler) countAbsent(ctx context.Context, s *store.Store) error {
	filled := s.Counts().FilledBytes
	progress, err := s.Filler.Progress(ctx)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.progress, f.filled = progress, filled
	return nil
}

// Status returns the progress of the rebuild. Content fetched since the last full count is
// subtracted from that count.
func (f *Filler) Status() FillStatus {
	s := f.Replica.Store()
	if s == nil || f.Replica.ReplacingState() {
		return FillStatus{}
	}
	st := FillStatus{Complete: s.Filler.Complete(), Counts: s.Counts()}
	f.mu.Lock()
	defer f.mu.Unlock()
	st.Progress = f.progress
	if st.AbsentBytes -= min(st.AbsentBytes, st.FilledBytes-f.filled); st.Complete {
		st.AbsentBytes, st.AbsentChunks = 0, 0
	}
	return st
}

// Filled reports whether this replica may become a voter: it has all content or is covered, and has
// applied nearly everything that the group has committed. A witness only needs to know the leader and
// the membership.
func (f *Filler) Filled() bool {
	r, s := f.Replica, f.Log.Status()
	if r.IsWitness() {
		return r.Err() == nil && s.Leader != 0 && len(s.Voters) > 0
	}
	applied := uint64(r.Applied())
	near := s.Known && applied > 0 && (applied+members.Near >= s.Target || applied >= s.Settled)
	return near && r.Err() == nil && !f.Log.Restore.Incomplete()
}
