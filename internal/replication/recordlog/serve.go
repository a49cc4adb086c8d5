package recordlog

import (
	"errors"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
)

// This file implements the sending side of a state transfer.

// StateAt returns the Raft state that is needed to continue the log after an applied index. The
// caller adds the acceptance state from the store.
func (l *Log) StateAt(index record.Index) (consensus.State, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stateAt(uint64(index))
}

func (l *Log) stateAt(index uint64) (consensus.State, error) {
	term, conf, err := l.core.At(index)
	return consensus.State{Index: index, Term: term, Terms: l.core.Terms(index), Members: conf}, err
}

// Serve records that a state transfer to a peer is in progress, until done is called.
func (r *Restore) Serve() (done func()) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Retained.holdForTransfer()
	r.serving++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.Retained.holdForTransfer()
		r.serving--
		r.served = l.ticks
	}
}

// SentState records the index of a state that is being sent to a peer.
func (r *Restore) SentState(index record.Index) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.Membership.planner.GaveState(uint64(index))
}

// remindTicks is how long after the last state transfer the leader resends MsgSnap to the followers
// that still need one.
const remindTicks = 100

// remindNow makes the next tick send the reminder.
func (r *Restore) remindNow() { r.served = r.log.ticks - remindTicks }

func (r *Restore) remindLagging() {
	if l := r.log; r.serving == 0 && l.ticks-r.served >= remindTicks {
		r.served = l.ticks
		l.core.RetryStateTransfers()
		l.process()
	}
}

// GivePosition returns the position at which a witness must restart its log, and records that it
// will. If this replica is itself a witness, it returns only the initial membership, for an empty
// founder; the founder gets everything else from the witness's log.
func (r *Restore) GivePosition() (consensus.State, error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	index, acceptance := l.core.Delivered()
	if l.replica.Stopped() || !members.WitnessMayBegin(l.Membership.view(), index) {
		return consensus.State{}, local.ErrUnavailable
	}
	if l.core.Leads() {
		l.Membership.planner.WitnessBegins(index)
	}
	state, err := l.stateAt(index)
	state.Acceptance = acceptance
	if l.replica.IsWitness() {
		state = consensus.State{}
		_, state.Members, err = l.core.At(0)
	}
	if err != nil || len(state.Members.Voters) == 0 {
		return state, errors.Join(local.ErrUnavailable, err)
	}
	return state, nil
}
