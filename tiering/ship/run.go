package ship

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

const (
	retryFirst = time.Second // initial retry delay, and minimum time between two snapshots
	retryMax   = time.Minute
)

// Indexes into Shipper.problems.
const (
	segmentProblem = iota
	snapshotProblem
)

// running has the channels through which the goroutines of Run signal each other.
type running struct {
	*Shipper
	cut, send chan struct{}
	snapshot  chan struct{} // unbuffered, so that a request made during a snapshot is dropped
}

// Run ships the log until ctx is canceled.
func (s *Shipper) Run(ctx context.Context) {
	r := running{s, make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})}
	signal(r.cut)
	var work sync.WaitGroup
	work.Go(func() { r.runSnapshots(ctx) })
	work.Go(func() { r.runSender(ctx) })
	r.runEncoder(ctx)
	work.Wait()
}

// Flush ships all committed records. It must not be called while Run is running.
func (s *Shipper) Flush(ctx context.Context) error {
	if err := errors.Join(s.Cut(ctx, true), s.Send(ctx)); err != nil {
		return err
	}
	_, err := s.Rebase(ctx)
	return err
}

func (r running) runEncoder(ctx context.Context) {
	tick := time.NewTicker(r.cfg.Every)
	defer tick.Stop()
	for gaps := int64(0); ; {
		var err error
		next, due := r.encoder.next, true
		select {
		case <-ctx.Done():
			return
		case <-r.grown:
			_, err = r.encode()
			due = r.encoder.next != next
		case <-r.renewed: // a new base needs a segment, even if the volume is idle
			err = r.Cut(ctx, true)
		case <-r.cut:
			err = r.Cut(ctx, false)
		case <-tick.C:
			err = r.Cut(ctx, false)
		}
		if st := r.Status(); st.Gaps > gaps {
			gaps = st.Gaps
			r.cfg.Logger.Warn("the shipped log has a gap; a snapshot will close it", "err", errors.Join(err, st.Err))
		}
		if due {
			signal(r.send)
		}
	}
}

func (r running) runSender(ctx context.Context) {
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.send:
		case <-again:
		}
		snapshot, err := false, r.Send(ctx)
		if err == nil {
			snapshot, err = r.Rebase(ctx)
		}
		r.note(ctx, segmentProblem, err)
		if again = nil; snapshot || err != nil {
			again = time.After(5 * retryFirst)
		}
		if snapshot {
			signal(r.snapshot)
		}
	}
}

func (r running) runSnapshots(ctx context.Context) {
	retry := backoff.Exponential{First: retryFirst, Max: retryMax}
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.snapshot:
		}
		err := r.cfg.Snapshot(ctx)
		r.note(ctx, snapshotProblem, err)
		if err == nil {
			retry.Reset()
			signal(r.cut)
		}
		retry.Wait(ctx)
	}
}

// note records an outcome for Status, and logs the first of consecutive failures.
func (r running) note(ctx context.Context, of int, err error) {
	r.mu.Lock()
	first := r.problems[of] == nil
	r.problems[of] = err
	r.mu.Unlock()
	if err != nil && first && ctx.Err() == nil {
		r.cfg.Logger.Warn("log shipping failed, retrying", "err", err)
	}
}
