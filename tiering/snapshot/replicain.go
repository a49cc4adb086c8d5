package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/restore"
)

// CreateReplicaIn is like CreateReplica, but uses a disk directory that the caller already serves.
// The volume must not have a member yet. The staged data is kept after any error, for the next
// call. fsType is the file system type of a block volume, and "" for other volumes.
func CreateReplicaIn(ctx context.Context, s *restore.Snapshot, dir *diskdir.Dir, p Place, fsType string,
) (diskdir.ID, error) {
	return p.createIn(dir, func() (store.Checkpoint, error) {
		err := p.stage(ctx, s, func(staged *store.Store) error { return checkMode(staged, fsType) })
		return s.Checkpoint(restoredIndex), err
	})
}

// createIn turns the store that stage builds in the staging directory into a replica in dir.
func (p *Place) createIn(dir *diskdir.Dir, stage func() (store.Checkpoint, error)) (diskdir.ID, error) {
	p.Disks = dir.Path()
	earlier, err := dir.Replicas()
	for _, r := range earlier {
		if r.VolumeUID == p.UID { // an earlier restore crashed before this replica became a member
			err = errors.Join(err, p.FS.RemoveAll(dir.ReplicaPath(r.Replica)))
		}
	}
	if err := errors.Join(err, p.FS.MkdirAll(p.Staging(), 0o700)); err != nil {
		return 0, err
	}
	at, err := stage()
	if err != nil {
		return 0, p.explainFull(err)
	}
	id, err := diskdir.NewID(p.Rand)
	if err != nil {
		return 0, err
	}
	if err := p.move(at, dir, id); err != nil {
		return 0, p.explainFull(err)
	}
	return id, p.FS.RemoveAll(p.Staging())
}

// checkMode rejects a snapshot whose volume mode or file system the pod could never mount. It runs
// early, while the user can still choose another snapshot.
func checkMode(staged *store.Store, fsType string) error {
	value, _, err := staged.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
	switch have := string(value); {
	case err != nil || have == fsType || have == meta.DiskUnformatted:
	case have == meta.DiskRaw:
		err = errors.New("the snapshot contains a raw device; fix: restore it to a claim with volumeMode: Block")
	case fsType == meta.DiskRaw:
		err = fmt.Errorf("the snapshot contains %s, not a raw device; fix: restore it to a claim without volumeMode", cmp.Or(have, "files"))
	default:
		err = fmt.Errorf("the snapshot contains %s, but the pod requests %s: choose another snapshot, or change "+
			"the volume's mode and fs",
			cmp.Or(have, "files"), cmp.Or(fsType, "files"))
	}
	return err
}
