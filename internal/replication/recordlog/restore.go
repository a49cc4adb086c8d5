package recordlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Restore is the log's side of a state transfer, for both sender and receiver. Package catchup
// defines the order of the steps.
type Restore struct {
	log        *Log
	requests   chan struct{}
	inTransfer bool // a state transfer to this replica is about to start or is in progress
	serving    int  // number of state transfers that this replica is sending
	served     int  // tick of the last completed transfer or reminder
}

// ErrMounted means that the replica needs a state transfer, which is impossible while a file system
// is using its store.
var ErrMounted = errors.New("the replica fell behind the leader's log while its file system is mounted; " +
	"it must restart to receive a state transfer")

// neededFor reports whether a message from the leader can be processed only after a state transfer.
func (r *Restore) neededFor(m *pb.Message) bool {
	delivered, _ := r.log.core.Delivered()
	return m.Type == pb.MsgSnap && m.Snapshot != nil && m.Snapshot.Metadata.Index > delivered ||
		m.Type == pb.MsgApp && r.log.memberless()
}

// memberless reports whether this replica does not know the membership. That happens to a founder
// that crashed before storing anything, if the volume was then created without it. The initial
// membership is not in the leader's log, so only a state transfer can provide it.
func (l *Log) memberless() bool { return len(l.core.Members().Voters) == 0 }

// Requests returns a channel that is signaled when the replica needs to catch up.
func (r *Restore) Requests() <-chan struct{} { return r.requests }

// Request signals the Requests channel. It does not need the log's lock.
func (r *Restore) Request() { wake(r.requests) }

// SetCopying records whether a state transfer is about to start. A transfer may leave the replica
// with missing content.
func (r *Restore) SetCopying(inTransfer bool) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.inTransfer = inTransfer
}

// Incomplete reports whether the replica is missing content or is about to begin a state transfer.
func (r *Restore) Incomplete() bool {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.incomplete()
}

func (r *Restore) incomplete() bool {
	return r.inTransfer || r.log.replica.ReplacingState() || !r.log.replica.HasContent()
}

// Bootstrap adopts the initial membership, if this replica is empty. It replaces the state transfer
// when the leader knows of no committed entries, so that there is no state to transfer and its log
// starts at index 0.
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
	if err := l.replica.SaveGroupState(state); err != nil { // the membership must be durable before any entry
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

// CommitShared commits the prefix of the local log that matches the history of a transferred state,
// and reports whether any committed entries are still unapplied.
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

// Begin stops applying records and placing content, so that the state at an index can be installed.
// It returns false if the state must not be installed.
func (r *Restore) Begin(at record.Index) (bool, error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	switch applied := l.replica.Applied(); {
	case l.replica.ReplacingState() && at < applied:
		// Raft does not deliver the entries again that were applied to the discarded store. Retry
		// later, when the leader has applied that far too.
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

// Cancel reverts Begin. It is allowed only while the store is unchanged.
func (r *Restore) Cancel() {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.replica.SetReplacingState(false)
	r.log.applier.Wake()
}

// MoveContentToJournal durably rewrites all unapplied records that have placed content, with that
// content inline, because the state transfer may reuse their arena slots. The unaccepted ones among
// them were acknowledged to the application, and must be proposed again unchanged.
func (r *Restore) MoveContentToJournal() error {
	if err := r.rewritePlaced(); err != nil {
		return err
	}
	_, err := r.log.cfg.Disk.Sync()
	return err
}

// rewritePlaced appends a new payload frame for each record with placed content. It acquires the
// log's lock.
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

// matches reports whether the local log has the same term as a transferred state at the state's
// index.
func (l *Log) matches(state consensus.State) bool {
	if state.Index < l.core.Base() {
		return true // the index was already applied and compacted
	}
	term, _, err := l.core.At(state.Index)
	return err == nil && term == state.Term
}

// VoidConflicting durably discards the local entries after the index of a transferred state, if the
// local log does not match that state.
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

// PlacedAfter returns the records after an index that still have placed content. Such records
// remain if the old metadata was corrupt, so that their content could not be moved to the journal.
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

// Finish resumes the log after a transferred state has been installed and opened. Entries that were
// committed during the transfer are then applied.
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

// restoreRaft restarts the Raft log at a transferred state, unless the log already matches that
// state. It can fail, for example if the leader has changed during the transfer.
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

// tablePause is the polling interval while waiting for space in the table.
const tablePause = 5 * time.Millisecond

// AppendFromWitness appends a message from a witness's log (see Witness.LogAfter) to the local log,
// waiting for space in the table if necessary. It returns the number of newly committed entries.
func (r *Restore) AppendFromWitness(ctx context.Context, witness uint64, body []byte) (int, error) {
	return r.appendCommitted(ctx, r.log.decoder, witness, body)
}

// AppendRetained is like AppendFromWitness, for a message from the leader's retained log (see
// Retained.Next).
func (r *Restore) AppendRetained(ctx context.Context, leader uint64, body []byte) (int, error) {
	decoder := r.log.decoder
	decoder.Self = 0 // retained messages are shared by all followers and have no recipient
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
	for !l.replica.Stopped() && ctx.Err() == nil && (!l.shrinkTable(l.table.limit/2) || l.overloaded()) {
		l.mu.Unlock()
		time.Sleep(tablePause)
		l.mu.Lock()
	}
	if l.replica.Stopped() || ctx.Err() != nil {
		return 0, errors.Join(local.ErrUnavailable, ctx.Err())
	}
	before := l.core.Hard().Commit
	l.table.putAll(received(payloads, nil, false))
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
