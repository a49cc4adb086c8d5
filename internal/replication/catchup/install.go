package catchup

import (
	"errors"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
)

// replaceState performs the state transfer steps that Installer documents. It returns false if the
// replica has already reached the state's index through its log.
func (in *Installer) replaceState(rows *store.SnapshotReader, state consensus.State) (bool, error) {
	r, index := in.Replica, rows.Position().Index
	unapplied, err := in.Log.Restore.CommitShared(state)
	if err != nil {
		return false, err
	}
	if unapplied {
		in.Apply.Flush()
		return false, errUnapplied
	}
	if begun, err := in.Log.Restore.Begin(index); !begun {
		return false, err
	}
	defer in.Apply.Pause()()
	if !r.Dir.GroupState().Installing {
		// The batch that was in progress has brought the store up to the state's index.
		if r.Store() != nil && index <= r.Applied() {
			in.Log.Restore.Cancel()
			return false, nil
		}
		if err := in.markInstalling(); err != nil {
			return false, in.Log.Fail(err)
		}
		if hasAllRecords(r.Store().Position(), rows.Position()) {
			return true, in.skipTo(state)
		}
	}
	salts, err := in.installRows(rows)
	if err != nil {
		return false, err
	}
	if err := in.commitInstalled(state, salts); err != nil {
		return false, in.Log.Fail(err)
	}
	return true, in.Log.Restore.Finish(state)
}

// markInstalling saves the data that only the old store has, and durably marks that store as being
// replaced. After this point the state transfer cannot be canceled.
func (in *Installer) markInstalling() error {
	if err := in.Apply.Checkpoint(); err != nil { // only checkpointed content survives the transfer
		return err
	}
	if err := in.Log.Restore.MoveContentToJournal(); err != nil {
		return err
	}
	if err := in.Log.ProtectPlaced(nil); err != nil { // the transfer may free slots that frames refer to
		return err
	}
	if err := in.Replica.SaveSalts(nil); err != nil {
		return err
	}
	state := in.Replica.Dir.GroupState()
	state.Installing = true
	if state.Members == nil {
		state.Members = []byte{}
	}
	return in.Replica.SaveGroupState(state)
}

// installRows replaces the store's metadata, and returns the salts in the new metadata. It is safe
// to retry.
func (in *Installer) installRows(rows *store.SnapshotReader) (salts local.Salts, err error) {
	in.Replica.DropStore()
	err = store.Install(in.Replica.StoreConfig(), rows.Position(), func() (key, value []byte, err error) {
		if key, value, err = rows.Next(); err == nil {
			salts.Add(key, value)
		}
		return key, value, err
	})
	// After a disk failure, no retry in this process can succeed.
	if failed := in.Replica.FS.Failure(); err != nil && failed != nil {
		_ = in.Log.Fail(failed)
	}
	return salts, err
}

// commitInstalled makes the transferred state the replica's checkpoint, and opens the new store.
func (in *Installer) commitInstalled(state consensus.State, salts local.Salts) error {
	r, restore, index := in.Replica, &in.Log.Restore, record.Index(state.Index)
	if err := r.RetryWhileFull(func() error { return restore.VoidConflicting(state) }); err != nil {
		return err
	}
	// Save the salts now, in case the new store is corrupted before its first checkpoint.
	if err := r.SaveSalts(salts); err != nil {
		return err
	}
	if err := restore.SaveSuperblock(state); err != nil {
		return err
	}
	s, err := store.Open(r.StoreConfig())
	if err != nil {
		return err
	}
	if err = s.Filler.Adopt(restore.PlacedAfter(index)); err == nil {
		_, err = s.EndReplay()
	}
	if err == nil {
		err = s.Reclaimer.Reclaim(index, false) // the checkpoint is durable, so freed slots may be reused
	}
	if err != nil {
		return errors.Join(err, s.Close())
	}
	r.SetStore(s)
	in.Log.LoadPlaced(index)
	return nil
}
