package recordlog

import (
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Members report their durable checkpoints to witnesses. During joint consensus, they also report
// to the leader whether they have all content.

// report returns the report of this replica, which must not be a witness.
func (m *Membership) report() members.Report {
	r := m.log.replica
	return members.Report{
		Index: uint64(r.Checkpointed()), Applied: uint64(r.Applied()), Complete: !m.log.Restore.incomplete()}
}

func (m *Membership) reportToLeader() {
	l := m.log
	leader, _ := l.core.Leader()
	if l.core.Joint() && !l.replica.IsWitness() && leader != 0 && !l.core.Leads() {
		l.sender.sendReport(leader, m.report())
	}
}

func (m *Membership) reportToWitnesses() {
	for _, to := range m.log.replica.Wanted() {
		if to.Witness {
			m.log.sender.sendReport(to.ID, m.report())
		}
	}
}

// receiveReport processes a member's report. It acquires the log's lock.
func (m *Membership) receiveReport(from uint64, body []byte) error {
	r, err := wire.DecodeReport(body)
	if err != nil {
		return err
	}
	l, self := m.log, m.log.replica
	l.mu.Lock()
	defer l.mu.Unlock()
	if self.Stopped() {
		return nil
	}
	m.planner.Reported(from, r, l.ticks)
	// Placed content bypasses this replica's journal but not the witness's, so the witness can
	// approach its limit long before a local checkpoint is due.
	keepsMuchForUs := r.Witness && r.Laggard == self.ID && r.Bytes > r.Limit/4
	if keepsMuchForUs && !self.IsWitness() && self.Checkpointed() < self.Applied() {
		l.applier.RequestCheckpoint()
	}
	return nil
}
