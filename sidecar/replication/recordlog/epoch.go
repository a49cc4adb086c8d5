package recordlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// An owner begins: what the one before it has left is proposed again, unchanged, and then a new epoch is
// opened. It ends when it sees a newer epoch accepted, and says what of its answered work is lost.

// Recover proposes the payloads that an earlier owner process left unaccepted, unchanged and under their
// names, and returns how many there were when they are applied, or known to be lost (LostAnswers).
func (o *Owner) Recover(ctx context.Context) (int, error) {
	l := o.log
	l.mu.Lock()
	items := o.recovered
	o.recovered = nil
	for _, it := range items {
		o.propose(&it)
	}
	if leader, _ := l.core.Leader(); leader == 0 { // where the owner is, the leader had better be
		l.core.Campaign()
		l.process()
	}
	l.unlock()
	err := o.Settle(ctx)
	if errors.Is(err, ErrFenced) {
		// An owner elsewhere has opened an epoch since: what is here never counts, and we may open the next.
		l.mu.Lock()
		o.fenced, err = nil, nil
		l.mu.Unlock()
	}
	return len(items), err
}

// LostAnswers is how many records were answered here and can never be accepted, because another owner had
// taken over before they were. Their programs hold answers that are not true any more: the session must end.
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
	o.name = owner.Name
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

// Settle returns when everything that was appended is applied, or ENOSPC when that waits for space on the
// disk.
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
		case unaccepted > 0 && l.core.Alone(): // it came since the commit, and no clock ticks
			l.cfg.Disk.RequestCommit(true)
		}
		l.changed.Wait()
	}
	return errors.Join(o.err(), ctx.Err())
}

// supersededByNewerEpoch tells that the owner here is not the newest any more.
func (o *Owner) supersededByNewerEpoch() bool {
	return o.name.Epoch != 0 && o.log.acceptance.Epoch > o.name.Epoch
}

// checkFence ends our ownership if another owner's epoch was accepted.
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

// acceptRecovered notes that a record needs no proposing again.
func (o *Owner) acceptRecovered(n record.Name) {
	o.recovered = slices.DeleteFunc(o.recovered, func(it Item) bool { return it.Record.Name == n })
}

// dropRecovered lets go of what an owner that died here has left and what is accepted, or never will be,
// because another one has taken over. Nobody may ever own the volume here again, and the journal would be
// kept for it.
func (o *Owner) dropRecovered(a record.Acceptance) {
	o.recovered = slices.DeleteFunc(o.recovered, func(it Item) bool {
		if it.Record.Name.Epoch < a.Epoch {
			o.lost++
			return true
		}
		return a.Includes(it.Record.Name)
	})
}
