package recordlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Restore is the log's part when a state is copied from one replica to another. Package catchup has the order
// of the steps.
type Restore struct {
	log        *Log
	requests   chan struct{}
	inTransfer bool // a copy of the state is to be fetched, or being installed
	serving    int  // peers that fetch the state
	served     int  // tick of the last one's end
}

// ErrMounted: the state cannot be replaced under a file system.
var ErrMounted = errors.New("the replica fell behind the leader's log while its file system is mounted; " +
	"it must restart to receive a state transfer")

// neededFor tells whether a message of the leader means nothing without a copy of its state.
func (r *Restore) neededFor(m *pb.Message) bool {
	delivered, _ := r.log.core.Delivered()
	return m.Type == pb.MsgSnap && m.Snapshot != nil && m.Snapshot.Metadata.Index > delivered ||
		m.Type == pb.MsgApp && r.log.memberless()
}

// memberless tells that this replica does not know who the members are: it has died as a founder before it
// had anything, and the volume was made without it. The leader's log does not say it either; a copy of the
// state does.
func (l *Log) memberless() bool { return len(l.core.Members().Voters) == 0 }

// Requests has an element when the replica is to be caught up.
func (r *Restore) Requests() <-chan struct{} { return r.requests }

// Request puts one there. It needs no lock.
func (r *Restore) Request() { wake(r.requests) }

// SetCopying says whether a copy of the state is about to be fetched, which may leave the replica with less
// content than it has.
func (r *Restore) SetCopying(inTransfer bool) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.inTransfer = inTransfer
}

// Incomplete tells whether the replica lacks content, or is about to.
func (r *Restore) Incomplete() bool {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.incomplete()
}

func (r *Restore) incomplete() bool {
	s := r.log.replica.Store()
	return r.inTransfer || r.log.replica.ReplacingState() || s == nil || !s.Complete()
}

// Found takes over who the founders are, if this replica has nothing. The leader's group has committed
// nothing that it knows of, so there is no state to take; its log begins where that of every founder does.
func (r *Restore) Bootstrap(founders *pb.ConfState) (err error) {
	l := r.log
	l.mu.Lock()
	empty := l.memberless() && l.core.Empty() && !l.replica.ReplacingState()
	l.mu.Unlock()
	if !empty {
		return nil
	}
	state := l.replica.Dir.GroupState()
	if state.Members, err = founders.Marshal(); err != nil {
		return err
	}
	if err := l.replica.SaveGroupState(state); err != nil { // before it has a log
		return l.Fail(err)
	}
	l.mu.Lock()
	defer l.unlock()
	if err := l.core.Bootstrap(founders); err != nil {
		l.fail(err)
		return err
	}
	l.process()
	return nil
}

// CommitShared commits what our log has of the one that led to a state, and tells whether something is left
// to apply.
func (r *Restore) CommitShared(state consensus.State) (unapplied bool, err error) {
	l := r.log
	l.mu.Lock()
	defer l.unlock()
	if l.replica.ReplacingState() || record.Index(state.Index) <= l.replica.Applied() {
		return false, nil
	}
	if err := l.core.CommitMatching(state.Terms, state.Index); err != nil {
		return false, err
	}
	l.process()
	return l.replica.Applied() < l.committed, nil
}

// Begin has nothing more applied or placed, so that the state at an index can be installed; false if that is
// not to happen.
func (r *Restore) Begin(at record.Index) (bool, error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	switch applied := l.replica.Applied(); {
	case l.replica.ReplacingState() && at < applied:
		// What was applied to the store that is gone does not come out of Raft again. A leader comes that
		// far, too.
		return false, fmt.Errorf(
			"the leader's state at index %d is older than this replica's applied index %d", at, applied)
	case l.replica.ReplacingState():
		return true, nil
	case at <= applied:
		return false, nil
	case l.applier.HasReader():
		l.fail(ErrMounted)
		return false, nil
	}
	l.replica.SetReplacingState(true)
	return true, nil
}

// Cancel takes Begin back, while nothing of the store has changed.
func (r *Restore) Cancel() {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.replica.SetReplacingState(false)
	r.log.applier.Wake()
}

// MoveContentToJournal writes records whose content is in the arena alone into the journal, whole and
// durably: their slots may be given to others. Those that are not accepted yet were answered here, and must
// be proposed as they were.
func (r *Restore) MoveContentToJournal() error {
	if err := r.rewritePlaced(); err != nil {
		return err
	}
	_, err := r.log.cfg.Disk.Sync()
	return err
}

// rewritePlaced takes the lock.
func (r *Restore) rewritePlaced() error {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, it := range l.placedItems() {
		if it.lacksContent() {
			l.replica.Logger.Warn("cannot preserve the content of an unapplied record before a state transfer",
				"record", it.Record.Name)
			continue
		}
		from := l.cfg.Journal.End()
		if err := l.writer.writePayload(it); err != nil {
			return err
		}
		it.lsn = from
	}
	return nil
}

// matches tells whether our log has the index of a state as the group has it.
func (l *Log) matches(state consensus.State) bool {
	if state.Index < l.core.Base() {
		return true // it was applied, and the log goes on behind it
	}
	term, _, err := l.core.At(state.Index)
	return err == nil && term == state.Term
}

// VoidConflicting takes back, durably, what our log has behind a state that it does not match.
func (r *Restore) VoidConflicting(state consensus.State) error {
	l := r.log
	l.mu.Lock()
	matches := l.matches(state)
	l.mu.Unlock()
	if matches {
		return nil
	}
	_, err := l.cfg.Journal.AppendBinding(l.replica.Group, l.replica.ID, voidAfter(state.Index))
	if err == nil {
		_, err = l.cfg.Disk.Sync()
	}
	return err
}

// SaveSuperblock makes an installed state the replica's checkpoint.
func (r *Restore) SaveSuperblock(state consensus.State) error {
	l, at := r.log, checkpointOf(state)
	saved, err := local.EncodeState(state)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.table.dropFrames(at.Index)
	from := l.Retention.neededFrom()
	l.mu.Unlock()
	return l.replica.SaveSuperblock(at, l.Retention.Synced(from), saved)
}

func checkpointOf(state consensus.State) store.Checkpoint {
	return store.Checkpoint{Index: record.Index(state.Index), Acceptance: state.Acceptance}
}

// PlacedBehind are the records behind an index that still have content in the arena alone: where the metadata
// was damaged, nobody could move it to the journal.
func (r *Restore) PlacedAfter(index record.Index) (placed []store.Entry) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	for _, it := range r.log.placedItems() {
		if it.isAfter(index) {
			placed = append(placed, it.Entry)
		}
	}
	return placed
}

// Finish has the log go on behind a state that is installed and open. What was committed meanwhile is
// applied.
func (r *Restore) Finish(state consensus.State) error {
	l, at := r.log, checkpointOf(state)
	l.mu.Lock()
	defer l.unlock()
	l.beginAt(at.Index)
	for n, it := range l.table.records {
		if at.Acceptance.Includes(n) {
			l.Owner.withdraw(it)
			it.applied = true
		} else if !it.isAfter(at.Index) {
			it.applied = true
		}
	}
	l.unapplied -= l.applier.Discard(at.Index)
	l.Owner.dropRecovered(at.Acceptance)
	l.Retention.kept = min(l.Retention.neededFrom(), l.replica.JournalFrom())
	if err := l.restoreRaft(state); err != nil {
		return err
	}
	l.replica.SetReplacingState(false)
	l.process()
	l.applier.Wake()
	l.cfg.Disk.RequestCommit(true)
	return nil
}

// restoreRaft has Raft's log begin at a state, unless it leads there. That fails if the leader has changed in
// between, say.
func (l *Log) restoreRaft(state consensus.State) error {
	if l.matches(state) {
		return nil
	}
	err := l.core.Restore(state)
	if l.process(); l.matches(state) {
		return nil
	}
	return errors.Join(fmt.Errorf("raft rejected the transferred state at index %d", state.Index), err)
}

// tablePause is between two looks whether the table takes more.
const tablePause = 5 * time.Millisecond

// AppendFromWitness puts a message of a witness' log (Witness.LogBehind) behind ours, when the table takes
// it, and returns how many entries were new.
func (r *Restore) AppendFromWitness(ctx context.Context, witness uint64, body []byte) (int, error) {
	return r.appendCommitted(ctx, r.log.decoder, witness, body)
}

// AppendRetained does the same with a message of the leader's retained log (Retained.Next).
func (r *Restore) AppendRetained(ctx context.Context, leader uint64, body []byte) (int, error) {
	decoder := r.log.decoder
	decoder.Self = 0 // all followers get the same messages
	return r.appendCommitted(ctx, decoder, leader, body)
}

func (r *Restore) appendCommitted(ctx context.Context, decoder wire.Decoder, from uint64, body []byte) (int, error) {
	l := r.log
	m, payloads, err := decoder.Decode(wire.FrameRaft, from, body)
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.unlock()
	for !l.replica.Stopped() && ctx.Err() == nil && !l.shrinkTable(l.table.limit/2) {
		l.mu.Unlock()
		time.Sleep(tablePause)
		l.mu.Lock()
	}
	if l.replica.Stopped() || ctx.Err() != nil {
		return 0, errors.Join(local.ErrUnavailable, ctx.Err())
	}
	before := l.core.Hard().Commit
	l.table.putAll(received(payloads, false))
	if err := l.core.AppendCommitted(m.Raft); err != nil {
		return 0, err
	}
	l.process()
	l.requestSync()
	if last := m.Raft.Entries[len(m.Raft.Entries)-1].Index; l.core.Hard().Commit < last {
		return 0, fmt.Errorf("entries %d to %d do not continue the log of this replica", m.Raft.Index+1, last)
	}
	return int(l.core.Hard().Commit - before), nil
}
