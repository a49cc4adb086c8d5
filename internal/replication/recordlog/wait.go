package recordlog

import (
	"errors"
	"runtime"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// waiter is one caller of Wait. Each waiter is woken only when its own record is accepted: with
// many waiters, waking all of them on every change would cost more than the records themselves.
type waiter struct {
	seq  record.Seq
	wake chan struct{} // signaled when the waiter must recheck its condition
}

// Wait blocks until all records of the current epoch up to seq are accepted, and returns the span
// of the latest group commit. It triggers a commit, which sends and syncs the appended records, and
// then waits for a quorum.
func (o *Owner) Wait(seq record.Seq) (telemetry.SpanRef, error) {
	w, _ := o.idleWaiters.Get().(*waiter)
	if w == nil {
		w = &waiter{wake: make(chan struct{}, 1)}
	}
	defer o.idleWaiters.Put(w) // by then, check has removed w from o.waiters
	w.seq = seq
	select {
	case <-w.wake: // discard a signal meant for the previous user of this pooled waiter
	default:
	}
	ref, done, err := o.check(w, false)
	if done {
		return ref, err
	}
	// Without peers, the caller needs only one sync, so it does not run further commits for others.
	if o.log.Alone() {
		for !o.log.cfg.Disk.CommitOrJoin() {
			if ref, done, err := o.check(w, false); done {
				return ref, err
			}
		}
	} else if o.log.liveness.bypassing.Load() { // the caller must not wait in the local sync
		o.log.Propose()
		o.log.cfg.Disk.RequestCommit(true)
	} else {
		if o.wokeMany.Load() {
			// The goroutines that were woken together with this one will append their next records
			// soon. Yield, so that one sync and one message cover all of them.
			runtime.Gosched()
		}
		if o.log.cfg.Load.HasLatency() { // the peers need not wait for a local sync in progress
			o.log.Propose()
		}
		o.log.cfg.Disk.CommitOrLeave()
	}
	for {
		if ref, done, err := o.check(w, true); done {
			return ref, err
		}
		<-w.wake
	}
}

// check reports whether a waiter is done, and otherwise registers it to be woken. tried means that
// a commit has already tried to write the waiter's record, so a full journal is an error. check
// acquires the log's lock.
func (o *Owner) check(w *waiter, tried bool) (ref telemetry.SpanRef, done bool, err error) {
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	done = true
	switch {
	case o.log.replica.Closing() && !o.reached(w.seq):
		err = errors.Join(ErrClosed, o.err())
	case o.err() != nil:
		err = o.err()
	case o.reached(w.seq):
	case o.log.acceptance.Epoch > o.name.Epoch:
		err = ErrFenced // this replica cannot know whether the record was accepted earlier
	case tried && o.log.writer.noSpace != nil:
		err = o.log.writer.noSpace
	default:
		done = false
	}
	o.waiters = slices.DeleteFunc(o.waiters, func(other *waiter) bool { return other == w })
	if !done {
		o.waiters = append(o.waiters, w)
		o.bulk.awaited(w.seq, o.unaccepted, telemetry.Now())
		o.log.core.EndBatch()
	}
	return o.log.spans.newest, done, err
}

// reached reports whether this owner's record seq is accepted. It also compares the epoch and
// incarnation, because other owners use the same sequence numbers.
func (o *Owner) reached(seq record.Seq) bool {
	a := o.log.acceptance
	if early := &o.log.liveness; early.decided > o.log.committed {
		a = early.acceptance
	}
	return a.Last >= seq && a.Epoch == o.name.Epoch && a.Incarnation == o.name.Incarnation
}

// wakeReached wakes the waiters whose records are accepted or never will be.
func (o *Owner) wakeReached() {
	over := o.log.acceptance.Epoch > o.name.Epoch
	before := len(o.waiters)
	o.waiters = slices.DeleteFunc(o.waiters, func(w *waiter) bool {
		if !over && !o.reached(w.seq) {
			return false
		}
		wake(w.wake)
		return true
	})
	if woken := before - len(o.waiters); woken > 0 {
		o.wokeMany.Store(woken > 1)
	}
}

// wakeAll makes all waiters recheck their conditions.
func (o *Owner) wakeAll() {
	for _, w := range o.waiters {
		wake(w.wake)
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
