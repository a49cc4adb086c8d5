package recordlog

import (
	"errors"
	"runtime"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// waiter is somebody in Wait. Each is woken when its own record is accepted: to wake all of them whenever
// anything changes costs more than a record where there are many.
type waiter struct {
	seq  record.Seq
	wake chan struct{} // has an element when there is something to look at
}

// Wait returns when every record of the current epoch up to seq is accepted, with the group commit that did
// it: it has what was appended sent and synced, and waits until a majority has it.
func (o *Owner) Wait(seq record.Seq) (telemetry.SpanRef, error) {
	w, _ := o.idleWaiters.Get().(*waiter)
	if w == nil {
		w = &waiter{wake: make(chan struct{}, 1)}
	}
	defer o.idleWaiters.Put(w) // look has taken it off the list of those who are woken
	w.seq = seq
	select {
	case <-w.wake: // it was meant for who had it before
	default:
	}
	ref, done, err := o.check(w, false)
	if done {
		return ref, err
	}
	if o.log.Alone() { // the sync is all that it waits for, so it makes no further one for others
		for !o.log.cfg.Disk.CommitOrJoin() {
			if ref, done, err := o.check(w, false); done {
				return ref, err
			}
		}
	} else {
		if o.wokeMany.Load() {
			// Those who were woken with this one have their next records soon: one sync and one message serve
			// all of them.
			runtime.Gosched()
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

// look tells whether a waiter has waited for long enough; if not, it will be woken. tried: its record was
// given to the journal, if that had space. It takes the lock.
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
		err = ErrFenced // whether it was accepted before, nobody here can tell
	case tried && o.log.writer.noSpace != nil:
		err = o.log.writer.noSpace
	default:
		done = false
	}
	o.waiters = slices.DeleteFunc(o.waiters, func(other *waiter) bool { return other == w })
	if !done {
		o.waiters = append(o.waiters, w)
	}
	return o.log.spans.newest, done, err
}

// reached tells whether a record of this owner is accepted. Another owner's records have the same numbers.
func (o *Owner) reached(seq record.Seq) bool {
	a := o.log.acceptance
	return a.Last >= seq && a.Epoch == o.name.Epoch && a.Incarnation == o.name.Incarnation
}

// wakeReached wakes those whose record is accepted, or never will be.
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

// wakeAll has everybody who waits look again.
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
