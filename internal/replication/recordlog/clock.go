package recordlog

import (
	"github.com/remora-storage/remora/internal/replication/members"
)

// The log measures time in ticks. Elections, membership reviews and timeouts all count ticks, so
// that a simulation can drive the clock.
const (
	reviewTicks = 10  // interval between two reviews of the membership in the Volume object
	jointTicks  = 2   // the review interval during joint consensus
	sweepTicks  = 100 // interval between two sweeps for unneeded records
)

// Tick advances the clock.
func (l *Log) Tick() {
	l.mu.Lock()
	defer l.unlock()
	if l.replica.Err() != nil {
		return
	}
	l.core.Tick()
	l.process()
	l.Room.tick()
	l.Throttle.tick()
	l.ticks++
	l.liveness.tick()
	if l.ticks%reviewTicks == 0 || l.ticks%jointTicks == 0 && l.core.Joint() {
		l.Membership.review()
		l.Membership.reportToLeader()
	}
	if s := l.replica.Store(); l.ticks%reviewTicks == 0 && s != nil && s.Stopped() {
		l.applier.RequestCheckpoint() // the checkpoint fails with the store's error
	}
	if l.ticks%sweepTicks == 0 {
		l.table.sweep(l.core.Entries(), l.writer.backlog)
	}
	if l.replica.IsWitness() {
		l.Witness.tick()
	} else if l.ticks%members.ReportTicks == 0 {
		l.Membership.reportToWitnesses()
	}
	l.Restore.remindLagging()
	l.Rest.tick()
	l.requestSync()
}

// OnlyMember reports whether this replica is the leader and only member, and has no writes waiting
// for journal space. Nothing then depends on precise ticks.
func (l *Log) OnlyMember() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.core.Members()
	return l.core.Leads() && len(m.Voters)+len(m.VotersOutgoing)+len(m.Learners) == 1 &&
		l.writer.noSpace == nil
}
