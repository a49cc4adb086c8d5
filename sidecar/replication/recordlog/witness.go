package recordlog

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// Witness is the log of a voter that keeps records and no state; package members has its rules. It keeps
// records whole, sealed as they came, and has no key. In memory is what is not in the journal yet, and for
// the rest where in the journal it is. Its checkpoint is where its log begins.
type Witness struct {
	log   *Log
	floor store.Checkpoint // the log begins behind it
}

// WitnessStatus is what a witness keeps.
type WitnessStatus struct {
	From  uint64 // its log begins behind this index
	Bytes int64  // of records
	Limit int64  // above which a member that is away is given up
}

// Status is nil where the replica is no witness.
func (w *Witness) Status() *WitnessStatus {
	l := w.log
	if !l.replica.IsWitness() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return &WitnessStatus{From: uint64(w.floor.Index), Bytes: l.table.total, Limit: l.replica.Peers.KeepBytes}
}

// tick reports, and has the log made shorter. A witness that was elected, because it has most, brings a
// member up to date and hands on.
func (w *Witness) tick() {
	l, m := w.log, &w.log.Membership
	if l.core.Leads() && l.ticks%consensus.HeartbeatTicks == 0 {
		v := m.view()
		near := func(id uint64) bool { return v.Peers[id].Match+members.Near >= v.Last }
		m.take(v, members.Successor(v, near))
	}
	if l.ticks%members.ReportTicks != 0 || l.replica.Peers.Members == nil {
		return
	}
	v := m.view()
	unneeded, laggard := m.planner.Unneeded(v)
	r := members.Report{Witness: true, Index: uint64(w.floor.Index),
		Bytes: l.table.total, Limit: l.replica.Peers.KeepBytes, Laggard: laggard}
	for _, to := range v.Wanted {
		if !to.Witness {
			l.sender.sendReport(to.ID, r)
		}
	}
	if unneeded > r.Index {
		l.applier.RequestCheckpoint()
	}
}

// Truncate forgets, durably, what every voter has in a durable checkpoint, and returns up to where; 0 if that
// is nothing new. It does not run beside BeginAt.
func (w *Witness) Truncate() (record.Index, error) {
	l := w.log
	l.mu.Lock()
	unneeded, _ := l.Membership.planner.Unneeded(l.Membership.view())
	to := record.Index(unneeded)
	if to <= w.floor.Index {
		l.mu.Unlock()
		return 0, nil
	}
	at, err := w.floorAt(to)
	needed := l.table.neededFrom(to, l.cfg.Journal.End())
	l.mu.Unlock()
	if err != nil {
		return 0, err
	}
	state, err := l.Retention.GroupState(to)
	if err != nil {
		return 0, err
	}
	return to, w.moveFloor(at, needed, state)
}

// floorAt is the start of the log at an index that is committed.
func (w *Witness) floorAt(to record.Index) (store.Checkpoint, error) {
	at := w.floor
	for _, e := range w.log.core.Entries() {
		i := record.Index(e.Index)
		if i <= at.Index || i > to || e.Type != pb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		kind, n, err := consensus.DecodeName(e.Data)
		if err != nil {
			return at, err
		}
		at.Acceptance.Step(kind, n)
	}
	at.Index = to
	return at, nil
}

// moveFloor makes another start of the log durable, and then forgets what is before it. It takes the lock.
func (w *Witness) moveFloor(at store.Checkpoint, needed journal.LSN, state diskdir.GroupState) error {
	l := w.log
	if err := l.replica.FS.Settle(); err != nil {
		return err
	}
	if err := l.replica.SaveSuperblock(at, l.Retention.Synced(needed), state); err != nil {
		return err
	}
	l.mu.Lock()
	w.floor = at
	l.core.Forget(uint64(at.Index))
	l.table.dropFrames(at.Index)
	for _, it := range l.table.records {
		if !it.isAfter(at.Index) {
			l.table.drop(it)
		}
	}
	l.mu.Unlock()
	l.Retention.SuperblockSaved()
	return nil
}

// BeginAt has the log go on where the leader is, whose log does not reach back to where this one ends.
func (w *Witness) BeginAt(state consensus.State) error {
	l, at := w.log, checkpointOf(state)
	l.mu.Lock()
	if l.replica.Stopped() || at.Index <= l.replica.Applied() {
		l.mu.Unlock()
		return nil
	}
	if l.matches(state) { // it is all here, and only not known to be committed
		err := l.core.CommitMatching(state.Terms, state.Index)
		l.process()
		l.unlock()
		return err
	}
	needed := l.table.neededFrom(at.Index, l.cfg.Journal.End())
	l.mu.Unlock()

	if err := l.Restore.VoidConflicting(state); err != nil {
		return err
	}
	saved, err := local.EncodeState(state)
	if err != nil {
		return err
	}
	if err := w.moveFloor(at, needed, saved); err != nil {
		return err
	}

	l.mu.Lock()
	defer l.unlock()
	l.beginAt(at.Index)
	if err := l.restoreRaft(state); err != nil {
		l.replica.Logger.Warn("witness cannot restart its log at the leader's index, retrying", "err", err)
	}
	l.process()
	l.cfg.Disk.RequestCommit(true)
	return nil
}

// logEntries are in one message of LogBehind, at most.
const logEntries = 64

// LogBehind is a message for a peer with the next n committed entries behind an index.
func (w *Witness) LogAfter(index, peer uint64) (message []byte, n int, err error) {
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.replica.IsWitness() || l.replica.Stopped() {
		return nil, 0, local.ErrUnavailable
	}
	m := pb.Message{Type: pb.MsgApp, From: l.replica.ID, To: peer, Index: index}
	if m.LogTerm, m.Entries, err = l.core.Log(index, logEntries); err != nil {
		return nil, 0, fmt.Errorf("the witness's log does not contain the requested index: %w", err)
	}
	if message, n, err = l.sender.encoder.LogMessage(m, &l.sender); err != nil {
		l.fail(err)
	}
	return message, n, err
}
