package recordlog

import (
	"time"

	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// A log has a clock of ticks: elections, reviews and bounds count them, so that a simulation can be the
// clock.
const (
	reviewTicks = 10  // between two looks at what the Volume object wants
	jointTicks  = 2   // the same, while a change of members is under way
	sweepTicks  = 100 // between two looks for records that nobody needs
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
	if l.ticks%reviewTicks == 0 || l.ticks%jointTicks == 0 && l.core.Joint() {
		l.Membership.review()
		l.Membership.reportToLeader()
	}
	if s := l.replica.Store(); l.ticks%reviewTicks == 0 && s != nil && s.Stopped() {
		l.applier.RequestCheckpoint() // which finds out why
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

// OnlyMember tells that nobody else goes by this replica's clock, and that its journal has taken everything.
func (l *Log) OnlyMember() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.core.Members()
	return l.core.Leads() && len(m.Voters)+len(m.VotersOutgoing)+len(m.Learners) == 1 &&
		l.writer.noSpace == nil
}

// lateness is for how long appends to the follower that the majority does not need are gathered (consensus:
// hold.go).
const appendDelay = time.Millisecond

// scheduleLate has sendLate called if there is a reason.
func (l *Log) scheduleLate() {
	if !l.lateSoon && l.core.HasLate() {
		l.lateSoon = true
		l.replica.Peers.After(appendDelay, l.sendLate)
	}
}

// sendLate sends the appends that were gathered. It takes the lock.
func (l *Log) sendLate() {
	l.Step(func(core *consensus.Core) {
		l.lateSoon = false
		core.Late()
	})
}
