package local

import (
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// SaveSuperblock durably records the replica's checkpoint, and the first journal position that the
// replica needs.
func (r *Replica) SaveSuperblock(at store.Checkpoint, from journal.LSN, state diskdir.GroupState) error {
	return r.RetryWhileFull(func() error { return r.Dir.SaveGroupCheckpoint(at, uint64(from), state) })
}

// SaveGroupState is like SaveSuperblock, but leaves the checkpoint unchanged.
func (r *Replica) SaveGroupState(state diskdir.GroupState) error {
	return r.SaveSuperblock(r.Dir.Checkpoint(), r.JournalFrom(), state)
}

// JournalFrom returns the first journal position that the replica needs according to its
// superblock, or 0 before the first checkpoint.
func (r *Replica) JournalFrom() journal.LSN { return journal.LSN(r.Dir.JournalFrom()) }

// fullRetryDelay is the polling interval on a full disk. No event signals that space has become
// free.
const fullRetryDelay = 20 * time.Millisecond

// RetryWhileFull retries save for as long as it fails because the disk is full, unless the replica
// stops. The previously saved data stays valid in the meantime.
func (r *Replica) RetryWhileFull(save func() error) error {
	for {
		if err := save(); !disk.IsNoSpace(err) || r.Stopped() {
			return err
		}
		time.Sleep(fullRetryDelay)
	}
}

// EncodeState converts Raft state to the form that the superblock stores.
func EncodeState(at consensus.State) (diskdir.GroupState, error) {
	b, err := at.Members.Marshal()
	if err != nil {
		return diskdir.GroupState{}, fmt.Errorf("encode members: %w", err)
	}
	if b == nil {
		b = []byte{}
	}
	s := diskdir.GroupState{Term: at.Term, Members: b}
	for _, t := range at.Terms {
		s.Terms = append(s.Terms, [2]uint64{t.Index, t.Term})
	}
	return s, nil
}
