package recordlog

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// Membership takes the steps that package members decides, and tells the Volume object what has come of them.
type Membership struct {
	log     *Log
	planner *members.Planner
	// recorded: the checkpoints say who the members are, or the next will. Before, the replica is alone: it
	// keeps no votes and starts as the whole group, which it must not any more once somebody has joined.
	recorded   atomic.Bool
	forcedTo   record.Index // the end of the log when PeersConfig.Force made this replica the only member
	confirming confirmation
}

// view is what the planner goes by.
func (m *Membership) view() *members.View {
	l, conf := m.log, m.log.core.Members()
	v := &members.View{
		Status: l.core.Status(), Wanted: l.replica.Wanted(), Copies: len(conf.Voters), Tick: l.ticks,
		Base: l.core.Base(), Applied: uint64(l.replica.Applied()), Proposer: l.core.Proposer(),
		Demoted: conf.LearnersNext, AutoLeave: conf.AutoLeave, Alone: l.core.Alone(),
		Incomplete: l.Restore.incomplete(), Serving: l.Restore.serving > 0, OutOfSpace: l.Room.plan.excluded,
	}
	v.Delivered, _ = l.core.Delivered()
	if copies := l.replica.Peers.Copies; copies != nil {
		v.Copies = copies()
	}
	return v
}

// Review takes the next step towards what the Volume object names, where this replica leads. The clock does
// so, too.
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

// take takes a step that was decided on a view.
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
		l.applier.RequestCheckpoint() // which ends with OpenToOthers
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

// OpenToOthers lets others join, after a checkpoint that says durably who the members are; false if they
// could before.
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
	l.replica.Store().MayBeReplaced()
	l.process()
	l.cfg.Disk.RequestCommit(true)
	return true, nil
}

// StepDown hands leadership on because the state here is being replaced.
func (m *Membership) StepDown() {
	m.log.mu.Lock()
	defer m.log.unlock()
	v := m.view()
	m.take(v, m.planner.StepDown(v, m.log.sender.cannotSend))
}

// Resign hands leadership on because the replica is about to close. It returns when the successor was told to
// begin.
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

// WentAlone tells that this replica, whose group has lost the majority of its disks, is the group for good:
// it leads it, and what it had of the old one's changes of members is behind its checkpoint. If only that
// checkpoint is missing, it is asked for.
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

// announcement is what announce is called for when it changes.
type announcement struct {
	leader    uint64
	conf      *pb.ConfState
	confirmed bool
}

func (m *Membership) announcement() announcement {
	leader, _ := m.log.core.Leader()
	return announcement{leader, m.log.core.Members(), m.confirmed()}
}

// announce tells who wants to know that members or leader have changed.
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

// confirmation is the entry that tells the members of their newest change.
type confirmation struct{ term, changed, index uint64 }

// confirm tells whether a majority of the members knows durably who they are. Who is told that a change is
// done ends those that are no members any more; if the leader is lost then, too, and the others know of no
// more than the beginning of the change, they wait for votes of those for ever. Until it is known, the leader
// puts an entry into the log that makes it so; process looks when that is committed.
func (m *Membership) confirm(s *consensus.Status) bool {
	if s.Changed == 0 { // the founders
		return true
	}
	if c := &m.confirming; c.term == s.Term && c.changed == s.Changed {
		return m.confirmed()
	}
	index, err := m.log.core.Confirm()
	if err != nil {
		return false // review comes again
	}
	m.confirming = confirmation{s.Term, s.Changed, index}
	m.log.process()
	return false // or process has said it by now
}

// confirmed tells that the entry is committed.
func (m *Membership) confirmed() bool {
	index, _ := m.log.core.Delivered()
	return index >= m.confirming.index
}
