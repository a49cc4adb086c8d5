package recordlog

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
)

// Witness manages the log of a voter that stores no volume state; package members defines the
// rules. A witness has no key, and stores whole records as encrypted by the owner. Once a record is
// in the journal, only its position stays in memory. The checkpoint of a witness is the start of
// its log.
type Witness struct {
	log   *Log
	floor store.Checkpoint // the log starts after this checkpoint
}

// WitnessStatus describes the log that a witness retains.
type WitnessStatus struct {
	From  uint64 // the log starts after this index
	Bytes int64  // size of the retained records
	Limit int64  // size above which an unavailable member is evicted
}

// Status returns the status of the witness, or nil if the replica is not a witness.
func (w *Witness) Status() *WitnessStatus {
	l := w.log
	if !l.replica.IsWitness() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return &WitnessStatus{From: uint64(w.floor.Index), Bytes: l.table.total, Limit: l.replica.Peers.KeepBytes}
}

// tick sends the witness's reports and requests log truncation. A witness that was elected because
// it has the longest log transfers leadership as soon as a full replica has nearly caught up.
func (w *Witness) tick() {
	l, m := w.log, &w.log.Membership
	if l.core.Leads() && l.ticks%consensus.HeartbeatTicks == 0 {
		v := m.view()
		near := func(id uint64) bool {
			return v.Peers[id].Match+members.Near >= v.Last && !slices.Contains(v.Avoided, id)
		}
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

// Truncate durably discards the entries that every voter has in a durable checkpoint. It returns
// the new start of the log, or 0 if nothing was discarded. It must not run concurrently with
// BeginAt.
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

// floorAt returns the checkpoint that starts the log after a committed index.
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

// moveFloor durably records a new start of the log, and then discards the entries before it. It
// acquires the log's lock.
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

// BeginAt restarts the witness's log at the leader's position, when the leader's log no longer
// reaches back to the end of the witness's.
func (w *Witness) BeginAt(state consensus.State) error {
	l, at := w.log, checkpointOf(state)
	l.mu.Lock()
	if l.replica.Stopped() || at.Index <= l.replica.Applied() {
		l.mu.Unlock()
		return nil
	}
	if l.matches(state) { // the witness has all entries and only needs to commit them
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

// logEntries is the maximum number of entries in one message from LogAfter.
const logEntries = 64

// LogAfter returns a message for a peer with the next n committed entries after an index.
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
