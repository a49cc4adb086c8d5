package recordlog

import (
	"errors"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// The log's part where a peer is caught up by this replica.

// StateAt is what Raft must know of an index that is applied here, to go on behind it. The acceptance state
// is the store's to add.
func (l *Log) StateAt(index record.Index) (consensus.State, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stateAt(uint64(index))
}

func (l *Log) stateAt(index uint64) (consensus.State, error) {
	term, conf, err := l.core.At(index)
	return consensus.State{Index: index, Term: term, Terms: l.core.Terms(index), Members: conf}, err
}

// Serve notes that a peer fetches the state, until done is called.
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

// Gave notes the index of the state that it gets.
func (r *Restore) SentState(index record.Index) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.Membership.planner.GaveState(uint64(index))
}

// remindTicks after nobody has fetched the state, those who were told to are told again.
const remindTicks = 100

func (r *Restore) remindLagging() {
	if l := r.log; r.serving == 0 && l.ticks-r.served >= remindTicks {
		r.served = l.ticks
		l.core.RetryStateTransfers()
		l.process()
	}
}

// GivePosition returns where a witness is to begin its log, and notes that it will. A witness itself gives
// only the beginning of its group's log, to founders that have nothing: what follows is in its log.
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
