package catchup

import (
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// A replica can fall out of the leader's log without missing any record. A leader that shuts down
// misses the entries of its successor's election, and after a restart the log of the other replicas
// begins at their checkpoints. The store of such a replica already equals the leader's (invariant
// I2), so it needs only the leader's position. The store stays open and keeps its frozen states,
// and the cost does not depend on the volume's size.

// maxSkipped limits the number of entries that skipTo passes to the store.
const maxSkipped = 1 << 16

// hasAllRecords reports whether no record was accepted between a store's position and a later one.
func hasAllRecords(have, want store.Checkpoint) bool {
	return have.Acceptance == want.Acceptance && have.Acceptance != record.Acceptance{} &&
		want.Index-have.Index <= maxSkipped
}

// skipTo replaces steps 3 to 5 of a state transfer if hasAllRecords is true. The superblock must be
// marked as Installing, because the store is ahead of the log until the superblock is saved again.
func (in *Installer) skipTo(state consensus.State) error {
	if err := in.commitSkipped(state); err != nil {
		return in.Log.Fail(err)
	}
	in.Replica.Logger.Info("the replica has all records; the state transfer keeps its metadata",
		"index", state.Index)
	return in.Log.Restore.Finish(state)
}

// commitSkipped advances the store to the state's index, and makes that the replica's checkpoint.
func (in *Installer) commitSkipped(state consensus.State) error {
	r, restore, s := in.Replica, &in.Log.Restore, in.Replica.Store()
	var skipped []store.Entry
	for i := s.Position().Index + 1; i <= record.Index(state.Index); i++ {
		skipped = append(skipped, store.Entry{Index: i})
	}
	if err := s.Apply(skipped); err != nil {
		return err
	}
	if _, err := s.Checkpoint(); err != nil {
		return err
	}
	if err := r.RetryWhileFull(func() error { return restore.VoidConflicting(state) }); err != nil {
		return err
	}
	return restore.SaveSuperblock(state)
}
