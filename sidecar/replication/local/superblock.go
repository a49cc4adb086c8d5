package local

import (
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/journal"
)

// SaveSuperblock says durably what the replica's checkpoint is, and from where on it needs the journal.
func (r *Replica) SaveSuperblock(at store.Checkpoint, from journal.LSN, state diskdir.GroupState) error {
	return r.RetryWhileFull(func() error { return r.Dir.SaveGroupCheckpoint(at, uint64(from), state) })
}

// SaveGroupState is SaveSuperblock with the checkpoint as it is.
func (r *Replica) SaveGroupState(state diskdir.GroupState) error {
	return r.SaveSuperblock(r.Dir.Checkpoint(), r.JournalFrom(), state)
}

// JournalFrom is from where on the superblock says that the journal is needed; 0 before the first checkpoint.
func (r *Replica) JournalFrom() journal.LSN { return journal.LSN(r.Dir.JournalFrom()) }

// fullPause is between two tries on a full disk: no event tells of space there.
const fullRetryDelay = 20 * time.Millisecond

// RetryWhileFull calls save until it meets something else than a full disk, or the replica stops. What was
// saved before counts until then.
func (r *Replica) RetryWhileFull(save func() error) error {
	for {
		if err := save(); !IsNoSpace(err) || r.Stopped() {
			return err
		}
		time.Sleep(fullRetryDelay)
	}
}

// IsNoSpace tells that a full disk has refused something: that passes. A journal that has failed goes on no
// more, whatever it was.
func IsNoSpace(err error) bool {
	return disk.IsNoSpace(err) && !errors.As(err, new(*journal.FailedError))
}

// EncodeState is what a superblock keeps of a state.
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
