package local

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/members"
)

// A replica with corrupt metadata (store.ErrCorrupt) still has its journal, which holds its votes,
// the entries it acknowledged and the writes its owner acknowledged. The replica therefore stays a
// member, and a state transfer replaces its state (package catchup). If the journal or the
// superblock is corrupt, the replica must be replaced by a new one with a different ID, which
// package sidecar arranges through the Volume object.

// ErrReplace means that the replica's state is corrupt, and that a state transfer from a peer will
// replace it when the next process opens the replica.
var ErrReplace = errors.New("a peer's state takes the place of the damaged one at the next start")

// MarkIfDamaged durably marks the replica as needing a state transfer, if err reports corruption
// and a peer that stays in the group has the state. It returns err, which also wraps ErrReplace if
// the replica was marked. The caller must not use the store or save a checkpoint afterward.
func (r *Replica) MarkIfDamaged(err error) error {
	err = disk.MarkBadSector(r.FS, r.Dir.Path(), err)
	corrupt := errors.Is(err, store.ErrCorrupt) || errors.Is(err, disk.ErrBadSector)
	if r.IsWitness() || !corrupt || r.FS.Failure() != nil {
		return err
	}
	state := r.Dir.GroupState()
	if state.Installing || !r.OthersVote() || !r.othersStay() {
		return err
	}
	state.Installing = true
	if saveErr := r.Dir.SaveGroupCheckpoint(r.Dir.Checkpoint(), r.Dir.JournalFrom(), state); saveErr != nil {
		return errors.Join(err, saveErr)
	}
	r.Logger.Error("the state of this replica is corrupt; replacing it by state transfer from a peer",
		"replica", Name(r.ID), "err", err)
	return fmt.Errorf("%w: %w", ErrReplace, err)
}

// OthersVote reports whether the group had other voters at the last checkpoint.
func (r *Replica) OthersVote() bool {
	var conf pb.ConfState
	return conf.Unmarshal(r.Dir.GroupState().Members) == nil &&
		slices.ContainsFunc(conf.Voters, func(id uint64) bool { return id != r.ID })
}

// othersStay reports whether the Volume object lists another member that has the volume's content
// and is not leaving. The checkpoint's membership is not enough: the other members may have left
// since, and then only this replica has the later commits.
func (r *Replica) othersStay() bool {
	return r.Peers.Members == nil || slices.ContainsFunc(r.Wanted(), func(m members.Member) bool {
		hasContent := m.Role == members.Voter || m.Role == members.Learner && m.Filled
		return m.ID != r.ID && !m.Witness && hasContent
	})
}
