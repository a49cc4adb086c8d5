package recordlog

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// A new owner first proposes the unaccepted records of its predecessor again, unchanged, and then
// begins a new epoch. An owner is fenced when it sees that a newer epoch was accepted; it then
// reports how many of the records it acknowledged are lost.

// Recover proposes the records that an earlier owner process left unaccepted, unchanged and under
// their original names. It waits until they are applied or known to be lost (see LostAnswers), and
// returns their number.
func (o *Owner) Recover(ctx context.Context) (int, error) {
	l := o.log
	l.mu.Lock()
	items := o.recovered
	o.recovered = nil
	for _, it := range items {
		o.propose(&it)
	}
	if leader, _ := l.core.Leader(); leader == 0 { // prefer the owner's replica as the leader
		l.core.Campaign()
		l.process()
	}
	l.unlock()
	err := o.Settle(ctx)
	if errors.Is(err, ErrFenced) {
		// Another owner has begun an epoch in the meantime, so the recovered records can never be
		// accepted. This process may still begin the next epoch.
		l.mu.Lock()
		o.fenced, err = nil, nil
		l.mu.Unlock()
	}
	return len(items), err
}

// LostAnswers returns the number of records that were acknowledged to the application but can never
// be accepted, because another owner took over first. The application then relies on writes that
// were lost, so its FUSE session must end.
func (o *Owner) LostAnswers() int {
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	return o.lost
}

// BeginEpoch appends the Owner record that opens an epoch and returns when it is applied.
func (o *Owner) BeginEpoch(ctx context.Context, owner *record.Record) error {
	if err := o.log.replica.Keys.LearnFrom(owner); err != nil {
		return err
	}
	o.log.mu.Lock()
	o.name, o.applied = owner.Name, 0
	o.log.mu.Unlock()
	if err := o.Append(owner, telemetry.SpanRef{}); err != nil {
		return err
	}
	if err := o.Settle(ctx); err != nil {
		return err
	}
	if a := o.log.Position().Acceptance; a.Epoch != owner.Name.Epoch {
		return fmt.Errorf("cannot begin owner epoch %d: the log is already at epoch %d", owner.Name.Epoch, a.Epoch)
	}
	return nil
}

// Settle waits until all appended records are applied. It returns ENOSPC if that is blocked by a
// full disk.
func (o *Owner) Settle(ctx context.Context) error {
	l := o.log
	l.cfg.Disk.CommitAndWait()
	defer context.AfterFunc(ctx, l.Wake)()
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.applier.ApplyNow()()
	for o.err() == nil && ctx.Err() == nil {
		switch unaccepted, _ := l.core.Unaccepted(); {
		case unaccepted == 0 && l.replica.Applied() >= l.committed:
			return nil
		case l.replica.Stalled():
			return fmt.Errorf("apply the log: %w", syscall.ENOSPC)
		case l.writer.noSpace != nil && l.core.Alone():
			return fmt.Errorf("commit the log: %w", l.writer.noSpace)
		// A record arrived after the commit, and a replica that is alone may have no clock to
		// commit it.
		case unaccepted > 0 && l.core.Alone():
			l.cfg.Disk.RequestCommit(true)
		}
		l.changed.Wait()
	}
	return errors.Join(o.err(), ctx.Err())
}

// supersededByNewerEpoch reports whether the group has accepted a newer epoch than the local
// owner's.
func (o *Owner) supersededByNewerEpoch() bool {
	return o.name.Epoch != 0 && o.log.acceptance.Epoch > o.name.Epoch
}

// checkFence fences the local owner if another owner's epoch was accepted.
func (o *Owner) checkFence() {
	l := o.log
	if o.fenced != nil || !l.core.Fenced() && !o.supersededByNewerEpoch() {
		return
	}
	o.fenced = ErrFenced
	o.wakeAll()
	o.lost += l.core.Drop()
	for _, it := range l.table.records {
		o.withdraw(it)
	}
	l.replica.Logger.Error("fenced by a new volume owner; writes that had not reached a quorum are lost",
		"records", o.lost)
}

// dropRecovered discards the recovered records that are already accepted, or that never will be
// because another owner has taken over. They would otherwise pin the journal forever if no owner
// starts on this node again. The records are in the order of acceptance, so these come first.
func (o *Owner) dropRecovered(a record.Acceptance) {
	for len(o.recovered) > 0 {
		if n := o.recovered[0].Record.Name; n.Epoch < a.Epoch {
			o.lost++
		} else if !a.Includes(n) {
			return
		}
		o.recovered[0] = Item{}
		o.recovered = o.recovered[1:]
	}
	o.recovered = nil
}
