package recordlog

import (
	"github.com/remora-storage/remora/sidecar/replication/members"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Members tell witnesses how far their durable checkpoints are; and the leader, while members change, whether
// they have everything.

// report is what this replica, which is no witness, says of itself.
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

// receiveReport takes a member's report. It takes the lock.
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
	// Content that is in the arena here is in the witness' journal, so that is long well before ours is.
	keepsMuchForUs := r.Witness && r.Laggard == self.ID && r.Bytes > r.Limit/4
	if keepsMuchForUs && !self.IsWitness() && self.Checkpointed() < self.Applied() {
		l.applier.RequestCheckpoint()
	}
	return nil
}
