package cold

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
)

const (
	checkEvery = 250 * time.Millisecond // interval of disk usage checks for a volume with a limit
	retryEvery = 5 * time.Second        // delay after a failure, or after a round that evicted nothing
	repinEvery = time.Minute            // interval of pin updates, which let old snapshots be deleted
	warnEvery  = time.Minute
)

// background is the state that Run shares with the goroutines that wait for it.
type background struct {
	wake           chan struct{}
	ended          func() // called when Run returns; may be nil
	roundRequested atomic.Bool
	running        atomic.Bool
	uploading      atomic.Bool
	failing        atomic.Bool  // the last round failed
	unsent         atomic.Bool  // the last upload failed
	wanted         atomic.Int64 // bytes for which callers of MakeRoom are waiting

	mu     sync.Mutex
	next   *outcome // result of the next round to start
	warned map[string]time.Time
}

type outcome struct {
	done chan struct{}
	Result
}

// Wake requests an eviction round soon. Call it after a new snapshot is stored or the limit
// changes.
func (t *Tier) Wake() {
	t.roundRequested.Store(true)
	t.signal()
}

func (t *Tier) signal() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Run performs read-ahead, background downloads and eviction until ctx is canceled.
func (t *Tier) Run(ctx context.Context) {
	t.running.Store(true)
	if t.ended != nil {
		defer t.ended()
	}
	defer t.stopTrackingAge()
	var work sync.WaitGroup
	defer work.Wait()
	for range aheadChunks {
		work.Go(func() { t.runReadAhead(ctx) })
	}
	work.Go(func() { t.runDropBehind(ctx) })
	work.Go(func() { t.runFill(ctx) })
	work.Go(func() { t.runMeter(ctx) })
	work.Go(func() {
		for backoff.Sleep(ctx, learnEvery) {
			t.warn(ctx, "cannot prefetch the pod's frequently read data to this replica", t.LearnHot(ctx))
		}
	})
	t.roundRequested.Store(t.Status().Evicted > 0)
	peers := peerWatch{most: 1 << 62}
	retry := backoff.Exponential{First: checkEvery, Max: retryEvery}
	for last, delay := time.Now(), time.Duration(0); t.idle(ctx); {
		if !t.uploading.Load() && peers.needSnapshot(t) {
			t.uploading.Store(true)
			work.Go(func() { t.upload(ctx) })
		}
		since := time.Since(last)
		needsUpkeep := !t.unpinned.Load() || t.origin.Load() != nil || t.originElsewhere.Load() ||
			t.usage.needsPruning()
		t.rounding.Lock()
		due := t.findIdle(ctx) || since >= delay && t.overLimit() || since >= repinEvery && needsUpkeep
		t.rounding.Unlock()
		if !t.roundRequested.Swap(false) && !due {
			continue
		}
		res := t.runRound(ctx)
		if last, delay = time.Now(), retry.Next(); res.Evicted > 0 {
			retry.Reset()
			delay = 0
		}
		if res.Unsent && !t.uploading.Swap(true) {
			work.Go(func() { t.upload(ctx) })
		}
	}
}

// peerWatch detects that a replica with a smaller disk is running out of space. That replica can
// evict only data that the owner has uploaded.
type peerWatch struct {
	most int64            // the peers' highest free space since the last upload for them
	at   store.Checkpoint // store position of that upload
}

func (w *peerWatch) needSnapshot(t *Tier) bool {
	s := t.cfg.Replica.Store()
	if s == nil || !t.evicts() {
		return false
	}
	space := t.cfg.PeersRoom()
	if w.most = max(w.most, space); space > max(s.Counts().ResidentBytes/8, 4*minLimit) {
		return false
	}
	at := s.Position()
	if !t.unsent.Load() && (at == w.at || space > max(w.most/4*3, minLimit/8)) {
		return false
	}
	w.most, w.at = space, at
	return true
}

// idle waits until the next check is due, and takes a checkpoint if much data was fetched. It
// returns false if ctx is canceled.
func (t *Tier) idle(ctx context.Context) bool {
	t.rounding.Lock()
	t.updateTracking(ctx)
	t.rounding.Unlock()
	pause := checkEvery
	if !t.evicts() {
		pause = retryEvery
	}
	select {
	case <-ctx.Done():
	case <-t.wake:
	case <-time.After(pause):
	}
	if s := t.cfg.Replica.Store(); s != nil && s.Counts().UnsavedBytes >= maxUnsaved {
		_ = t.cfg.Replica.Checkpoint(ctx) // the replica reports its own failures
	}
	return ctx.Err() == nil
}

func (t *Tier) runRound(ctx context.Context) Result {
	t.mu.Lock()
	o := t.next
	t.next = &outcome{done: make(chan struct{})}
	t.mu.Unlock()
	defer close(o.done)
	if !t.evicts() && t.origin.Load() == nil {
		// The round only releases a leftover pin. Errors are ignored, because this volume does not
		// depend on the bucket.
		_, _ = t.Round(ctx)
		return Result{}
	}
	err := t.cfg.Observe(ctx, "evict", func(ctx context.Context) (err error) {
		o.Result, err = t.Round(ctx)
		return err
	})
	t.failing.Store(err != nil)
	t.warn(ctx, "eviction failed, keeping cold data on disk", err)
	return o.Result
}

func (t *Tier) upload(ctx context.Context) {
	defer t.uploading.Store(false)
	stored, err := t.cfg.Upload(ctx)
	t.unsent.Store(err != nil || !stored)
	if err != nil {
		t.warn(ctx, "snapshot for eviction failed, keeping cold data on disk and retrying", err)
		backoff.Sleep(ctx, retryEvery)
	} else if stored {
		t.sweep.uploaded.Store(new(time.Now()))
		t.sweep.hurry.Store(true)
		t.awaitRound(ctx) // a round that has not seen this snapshot would request another
	}
}

// awaitRound returns the result of a round that starts after the call, or the zero Result if ctx is
// canceled first.
func (t *Tier) awaitRound(ctx context.Context) Result {
	t.mu.Lock()
	o := t.next
	t.mu.Unlock()
	t.Wake()
	select {
	case <-o.done:
		return o.Result
	case <-ctx.Done():
		return Result{}
	}
}

// throttle keeps downloads from outpacing eviction.
func (t *Tier) throttle(ctx context.Context) {
	resident := t.Status().Resident
	limit := t.limit(resident)
	if limit > 0 && resident > limit && t.downloaded.Load() > limit/8 && t.running.Load() && !t.failing.Load() {
		if t.signal(); resident < limit+limit/8 {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, retryEvery)
		defer cancel()
		t.awaitRound(ctx)
	}
}

// MakeRoom runs eviction until the disk has the given number of bytes free. It is called for writes
// that would otherwise fail with ENOSPC. It returns false if the space cannot be freed.
func (t *Tier) MakeRoom(ctx context.Context, bytes int64) bool {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	for t.evicts() && t.running.Load() && !t.failing.Load() {
		uploading := t.uploading.Load() // an upload's temporary pack files use disk space
		wanted := bytes
		if bytes > t.Status().Resident+t.cfg.Replica.DiskRoom() {
			wanted = 0 // evicting everything would not help
		}
		t.wanted.Add(wanted)
		res := t.awaitRound(ctx)
		switch t.wanted.Add(-wanted); {
		case t.cfg.Replica.DiskRoom() >= bytes:
			return true
		case ctx.Err() != nil:
			t.failing.Store(true) // spare the next write the same wait
		case res.Evicted > 0:
		case (res.Stuck || wanted == 0 && !res.Unsent) && !uploading || t.unsent.Load():
			return false
		default:
			backoff.Sleep(ctx, checkEvery)
		}
	}
	return false
}

// warn logs an error, at most once per warnEvery for each message.
func (t *Tier) warn(ctx context.Context, message string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || ctx.Err() != nil || errors.Is(err, errBusy) || time.Since(t.warned[message]) < warnEvery {
		return
	}
	t.warned[message] = time.Now()
	t.cfg.Logger.Warn(message, "err", err)
}
