package local

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// A replica whose metadata is damaged (store.ErrDamaged) still has its journal: what it has voted for and
// acknowledged is there, and so is what its owner had answered. It stays a member, and its state is replaced
// by a peer's (package catchup). Where the journal or the superblock is what is damaged, only a new replica,
// with another ID, may replace it: that is up to the Volume object (package sidecar).

// ErrReplace: the state of the replica is damaged, and will be replaced by a peer's when a new process opens
// it.
var ErrReplace = errors.New("a peer's state takes the place of the damaged one at the next start")

// MarkIfDamaged notes durably that the state here is of no use, if it is damaged, and if somebody else has
// one and stays. It returns err, which then is ErrReplace, too. Who calls it uses the store no more, and
// saves no checkpoint.
func (r *Replica) MarkIfDamaged(err error) error {
	if r.IsWitness() || !errors.Is(err, store.ErrDamaged) || r.FS.Failure() != nil {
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

// OthersVote tells whether the group, as it was at the checkpoint, has voters beside this replica.
func (r *Replica) OthersVote() bool {
	var conf pb.ConfState
	return conf.Unmarshal(r.Dir.GroupState().Members) == nil &&
		slices.ContainsFunc(conf.Voters, func(id uint64) bool { return id != r.ID })
}

// othersStay tells whether the Volume object names somebody else who has the volume's content and is not to
// go: a checkpoint's members may be those of before the others left, and what was committed since nobody else
// has then.
func (r *Replica) othersStay() bool {
	return r.Peers.Members == nil || slices.ContainsFunc(r.Wanted(), func(m members.Member) bool {
		hasContent := m.Role == members.Voter || m.Role == members.Learner && m.Filled
		return m.ID != r.ID && !m.Witness && hasContent
	})
}
