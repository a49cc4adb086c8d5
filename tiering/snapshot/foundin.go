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

// FoundIn is Found for a disk directory that the caller serves, and for a volume that has no member yet. What
// is staged stays after any error, for the next call. fsType is that of a block volume, else "".
func CreateReplicaIn(ctx context.Context, s *restore.Snapshot, dir *diskdir.Dir, p Place, fsType string,
) (diskdir.ID, error) {
	p.Disks = dir.Path()
	earlier, err := dir.Replicas()
	for _, r := range earlier {
		if r.VolumeUID == p.UID { // its maker died before it became a member
			err = errors.Join(err, p.FS.RemoveAll(dir.ReplicaPath(r.Replica)))
		}
	}
	if err := errors.Join(err, p.FS.MkdirAll(p.Staging(), 0o700)); err != nil {
		return 0, err
	}
	if err := p.stage(ctx, s, func(staged *store.Store) error { return checkMode(staged, fsType) }); err != nil {
		return 0, p.explainFull(err)
	}
	id, err := diskdir.NewID(p.Rand)
	if err != nil {
		return 0, err
	}
	if err := p.move(s, dir, id); err != nil {
		return 0, p.explainFull(err)
	}
	return id, p.FS.RemoveAll(p.Staging())
}

// checkMode refuses a snapshot that the pod could never mount, while another can still take its place.
func checkMode(staged *store.Store, fsType string) error {
	value, _, err := staged.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
	if have := string(value); err == nil && have != fsType && have != meta.DiskUnformatted {
		err = fmt.Errorf("the snapshot contains %s, but the pod requests %s: choose another snapshot, or change "+
			"the volume's mode and fs",
			cmp.Or(have, "files"), cmp.Or(fsType, "files"))
	}
	return err
}
