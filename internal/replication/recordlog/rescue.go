package recordlog

import (
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// An owner whose replica has failed still has its unaccepted records in memory, and can propose them to the
// other replicas. It neither votes nor acknowledges, because its disk proves nothing any more.

// rescueBytes limits the records that one call of ProposeAfter sends to a peer.
const rescueBytes = 8 << 20

// LastRecord returns the name of the last record that the owner will ever have appended. It requires that
// the replica has failed, and waits for an append that is in progress.
func (o *Owner) LastRecord() (record.Name, error) {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for o.appending != 0 {
		l.changed.Wait()
	}
	last := o.name
	switch a := l.acceptance; {
	case l.replica.Err() == nil:
		return last, errors.New("the replica has not failed")
	case o.fenced != nil || a.Epoch != last.Epoch || a.Incarnation != last.Incarnation:
		return last, ErrFenced
	}
	last.Seq = l.acceptance.Last
	if queued := l.core.Queued(); len(queued) > 0 {
		last = queued[len(queued)-1].Name
	}
	return last, nil
}

// ProposeAfter sends peers the owner's first records that the given state does not include. Only the leader
// appends them.
func (o *Owner) ProposeAfter(accepted record.Acceptance, peers []uint64) {
	l := o.log
	l.mu.Lock()
	defer l.unlock()
	entries := slices.DeleteFunc(l.core.Queued(), func(e consensus.Entry) bool { return accepted.Includes(e.Name) })
	var bytes int64
	for i, e := range entries {
		it := l.table.records[e.Name]
		if it == nil || bytes > rescueBytes {
			entries = entries[:i]
			break
		}
		bytes += it.Size()
	}
	for _, peer := range peers {
		for part := range slices.Chunk(entries, consensus.ProposeBatch) {
			l.sender.sendPropose(peer, part)
		}
	}
}
