package cold

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

const (
	checkEvery = 250 * time.Millisecond // at how much is on the disk, where there is a limit
	retryEvery = 5 * time.Second        // after a failure, and where nothing could leave
	repinEvery = time.Minute            // so that old snapshots can go
	warnEvery  = time.Minute
)

// background is what Run shares with those who wait for it.
type background struct {
	wake           chan struct{}
	ended          func()      // called by Run; may be nil
	roundRequested atomic.Bool // for a round
	running        atomic.Bool
	uploading      atomic.Bool
	failing        atomic.Bool // the last round has
	unsent         atomic.Bool // the last upload has failed

	mu     sync.Mutex
	next   *outcome // of the round that has not begun yet
	warned map[string]time.Time
}

type outcome struct {
	done chan struct{}
	Result
}

// Wake has a round made soon: there is a new snapshot, or another limit.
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

// Run reads ahead, fills and evicts until the context ends.
func (t *Tier) Run(ctx context.Context) {
	t.running.Store(true)
	if t.ended != nil {
		defer t.ended()
	}
	var work sync.WaitGroup
	defer work.Wait()
	for range aheadChunks {
		work.Go(func() { t.runReadAhead(ctx) })
	}
	work.Go(func() { t.runDropBehind(ctx) })
	work.Go(func() {
		for ok := true; ok; ok = sleep(ctx, retryEvery) {
			t.warn(ctx, "background download from the bucket failed, retrying", t.Fill(ctx))
		}
	})
	work.Go(func() {
		for sleep(ctx, learnEvery) {
			t.warn(ctx, "cannot prefetch the pod's frequently read data to this replica", t.LearnHot(ctx))
		}
	})
	t.roundRequested.Store(t.Status().Evicted > 0)
	peers := peerWatch{most: 1 << 62}
	for last, backoff := time.Now(), time.Duration(0); t.idle(ctx); {
		if !t.uploading.Load() && peers.needSnapshot(t) {
			t.uploading.Store(true)
			work.Go(func() { t.upload(ctx) })
		}
		since := time.Since(last)
		needsUpkeep := !t.unpinned.Load() || t.origin.Load() != nil || t.usage.needsPruning()
		if !t.roundRequested.Swap(false) && (since < backoff || t.excess() == 0) && (since < repinEvery || !needsUpkeep) {
			continue
		}
		res := t.runRound(ctx)
		if last, backoff = time.Now(), min(2*backoff+checkEvery, retryEvery); res.Evicted > 0 {
			backoff = 0
		}
		if res.Unsent && !t.uploading.Swap(true) {
			work.Go(func() { t.upload(ctx) })
		}
	}
}

// peerWatch finds that a replica with a smaller disk runs full. It can evict only what the owner uploads.
type peerWatch struct {
	most int64            // room since the last upload for it
	at   store.Checkpoint // of that upload
}

func (w *peerWatch) needSnapshot(t *Tier) bool {
	s := t.cfg.Replica.Store()
	if s == nil || t.cfg.Limit() == 0 {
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

// idle waits until it is time to look again, and saves what was fetched; false if the context has ended.
func (t *Tier) idle(ctx context.Context) bool {
	t.rounding.Lock()
	t.updateTracking()
	t.rounding.Unlock()
	pause := checkEvery
	if t.cfg.Limit() == 0 {
		pause = retryEvery
	}
	select {
	case <-ctx.Done():
	case <-t.wake:
	case <-time.After(pause):
	}
	if s := t.cfg.Replica.Store(); s != nil && s.Counts().UnsavedBytes >= maxUnsaved {
		_ = t.cfg.Replica.Checkpoint(ctx) // a replica that fails says so itself
	}
	return ctx.Err() == nil
}

func (t *Tier) runRound(ctx context.Context) Result {
	t.mu.Lock()
	o := t.next
	t.next = &outcome{done: make(chan struct{})}
	t.mu.Unlock()
	defer close(o.done)
	if t.cfg.Limit() == 0 && t.origin.Load() == nil {
		_, _ = t.Round(ctx) // it looks for a pin that was left; such a volume needs no bucket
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
		sleep(ctx, retryEvery)
	} else if stored {
		t.awaitRound(ctx) // one that has not seen this snapshot would ask for another
	}
}

// awaitRound returns the result of a round that begins after the call; zero if the context ends first.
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

// throttle keeps content from coming faster than it can leave.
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

// MakeRoom is for what a full disk would refuse. It waits until so many bytes fit; false if they will not.
func (t *Tier) MakeRoom(ctx context.Context, bytes int64) bool {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	for t.cfg.Limit() > 0 && t.running.Load() && !t.failing.Load() {
		uploading := t.uploading.Load() // its packs take room for a while
		switch res := t.awaitRound(ctx); {
		case t.cfg.Replica.DiskRoom() >= bytes:
			return true
		case ctx.Err() != nil:
			t.failing.Store(true) // the next write need not wait again
		case res.Evicted > 0:
		case !res.Unsent && !uploading || t.unsent.Load():
			return false
		default:
			sleep(ctx, checkEvery)
		}
	}
	return false
}

// warn logs an error, but not the same message all the time.
func (t *Tier) warn(ctx context.Context, message string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || ctx.Err() != nil || errors.Is(err, errBusy) || time.Since(t.warned[message]) < warnEvery {
		return
	}
	t.warned[message] = time.Now()
	t.cfg.Logger.Warn(message, "err", err)
}

// sleep waits for a while; false if the context has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
