package recordlog

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
)

// Membership executes the steps that package members plans, and reports the resulting membership
// for the Volume object.
type Membership struct {
	log     *Log
	planner *members.Planner
	// recorded is true if checkpoints store the membership, or the next one will. Until then the
	// replica is alone: it stores no votes and restarts as the whole group, which would be unsafe
	// once a peer has joined.
	recorded   atomic.Bool
	forcedTo   record.Index // last log index when PeersConfig.Force made this replica the only member
	confirming confirmation
}

// view assembles the planner's input.
func (m *Membership) view() *members.View {
	l, conf := m.log, m.log.core.Members()
	v := &members.View{
		Status: l.core.Status(), Wanted: l.replica.Wanted(), Copies: len(conf.Voters), Tick: l.ticks,
		Base: l.core.Base(), Applied: uint64(l.replica.Applied()), Proposer: l.core.Proposer(),
		Demoted: conf.LearnersNext, AutoLeave: conf.AutoLeave, Alone: l.core.Alone(),
		Incomplete: l.Restore.incomplete(), Serving: l.Restore.serving > 0, OutOfSpace: l.Room.plan.excluded,
		Avoided: l.core.Avoided(),
	}
	v.Delivered, _ = l.core.Delivered()
	if l.Retained.active {
		v.Retained = l.Retained.after + 1
	}
	if copies := l.replica.Peers.Copies; copies != nil {
		v.Copies = copies()
	}
	return v
}

// Review takes the next step toward the membership in the Volume object, if this replica is the
// leader. Tick also does this periodically.
func (m *Membership) Review() {
	m.log.mu.Lock()
	defer m.log.unlock()
	m.review()
}

func (m *Membership) review() {
	if r := m.log.replica; r.Peers.Members != nil && m.log.core.Leads() && !r.IsWitness() {
		v := m.view()
		m.take(v, m.planner.Next(v))
	}
}

// take executes a step that was planned from the view v.
func (m *Membership) take(v *members.View, step members.Step) {
	l, logger := m.log, m.log.replica.Logger
	if step.Action != members.Wait {
		l.Rest.wake()
	}
	switch step.Action {
	case members.Announce:
		m.announce()
	case members.RecordMembers:
		m.recorded.Store(true)
		l.applier.RequestCheckpoint() // the checkpoint ends by calling OpenToOthers
	case members.GiveUp:
		r := step.Report
		logger.Error("removing an unavailable replica from the group: "+
			"the log that the witness retains for it exceeds the limit",
			"replica", local.Name(r.Laggard), "kept", r.Bytes, "limit", r.Limit, "voters", len(v.Voters))
		fallthrough
	case members.Change:
		if err := l.core.Change(step.Changes); err != nil {
			logger.Warn("cannot propose a membership change, retrying", "err", err)
			return
		}
		m.planner.Proposed(v.Last + 1)
		l.process()
	case members.LeaveJoint:
		index, err := l.core.Leave()
		if err != nil {
			logger.Warn("cannot leave joint consensus to complete a membership change, retrying", "err", err)
			return
		}
		m.planner.Leaving(index)
		l.process()
	case members.WarnSlow:
		logger.Warn("membership change is waiting for a quorum of the new voters to have all data",
			"without", fmt.Sprintf("%016x", step.Lacking), "voters", len(v.Voters))
	case members.Transfer:
		l.core.Transfer(step.To)
		l.process()
	case members.AskToLead:
		l.sender.cannotSend = false
		l.core.ForceCampaign(step.To)
		l.process()
	}
}

// OpenToOthers allows peers to join a replica that is alone. It must follow a checkpoint that
// durably stores the membership. It returns false if the group was already open.
func (m *Membership) OpenToOthers() (opened bool, err error) {
	l := m.log
	l.mu.Lock()
	defer l.unlock()
	if !l.core.Alone() || l.replica.Closing() {
		return false, nil
	}
	if err := l.core.Open(); err != nil {
		return false, err
	}
	l.process()
	l.cfg.Disk.RequestCommit(true)
	return true, nil
}

// StepDown transfers leadership because this replica's state is being replaced.
func (m *Membership) StepDown() {
	m.log.mu.Lock()
	defer m.log.unlock()
	v := m.view()
	m.take(v, m.planner.StepDown(v, m.log.sender.cannotSend))
}

// Resign transfers leadership because the replica is about to close. It returns once the successor
// has been told to campaign.
func (m *Membership) Resign(ctx context.Context) {
	l := m.log
	var step members.Step
	l.mu.Lock()
	if v := m.view(); v.Leads {
		step = members.Successor(v, members.Anybody)
		m.take(v, step)
	}
	l.unlock()

	defer context.AfterFunc(ctx, l.Wake)()
	l.mu.Lock()
	defer l.mu.Unlock()
	for step.To != 0 && l.replica.Err() == nil && ctx.Err() == nil && l.core.Transferring() {
		l.changed.Wait()
	}
}

// WentAlone reports whether a replica that was forced to be the only member, after quorum loss, has
// become so permanently: it is the leader, and its checkpoint covers all membership changes of the
// old group. If only that checkpoint is missing, WentAlone requests it.
func (m *Membership) WentAlone() bool {
	l, r := m.log, m.log.replica
	l.mu.Lock()
	defer l.mu.Unlock()
	leadsItself := l.core.Leads() && len(l.core.Members().Voters) == 1
	if !r.Peers.Force || r.Err() != nil || !leadsItself || r.Applied() < m.forcedTo {
		return false
	}
	if r.Checkpointed() < m.forcedTo {
		l.applier.RequestCheckpoint()
		return false
	}
	return true
}

// announcement is the state whose changes trigger a call of announce.
type announcement struct {
	leader    uint64
	conf      *pb.ConfState
	confirmed bool
}

func (m *Membership) announcement() announcement {
	leader, _ := m.log.core.Leader()
	return announcement{leader, m.log.core.Members(), m.confirmed()}
}

// announce reports the current membership and leadership to PeersConfig.Changed.
func (m *Membership) announce() {
	if m.log.replica.Peers.Changed == nil {
		return
	}
	s := m.log.core.Status()
	if s.Joint || s.Leads && !m.confirm(&s) {
		return
	}
	index, _ := m.log.core.Delivered()
	changed := m.log.replica.Peers.Changed
	go changed(index, slices.Clone(s.Voters), slices.Clone(s.Learners), s.Leads)
}

// confirmation identifies the empty entry that confirms the latest membership change; see confirm.
type confirmation struct{ term, changed, index uint64 }

// confirm reports whether a quorum durably knows that the latest membership change is committed.
// Announcing a change causes the removed members to be shut down. If the leader then failed while
// the other members knew only of the start of the change, they would wait forever for the votes of
// the removed members. Until the change is confirmed, the leader appends an empty entry that
// carries the commit index, and process announces the change once that entry is committed.
func (m *Membership) confirm(s *consensus.Status) bool {
	if s.Changed == 0 { // the initial membership needs no confirmation
		return true
	}
	if c := &m.confirming; c.term == s.Term && c.changed == s.Changed {
		return m.confirmed()
	}
	index, err := m.log.core.Confirm()
	if err != nil {
		return false // the next review retries
	}
	m.confirming = confirmation{s.Term, s.Changed, index}
	m.log.process()
	return false // if the entry is already committed, process has announced the change
}

// confirmed reports whether the confirmation entry is committed.
func (m *Membership) confirmed() bool {
	index, _ := m.log.core.Delivered()
	return index >= m.confirming.index
}
