package snapshot

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/sidecar/replication/diskdir"
	"github.com/remora-storage/remora/tiering/restore"
)

// FoundIn is Found for a disk directory that the caller serves, and for a volume that has no member yet. What
// is staged stays after any error, for the next call.
func FoundIn(ctx context.Context, s *restore.Snapshot, dir *diskdir.Dir, p Place) (diskdir.ID, error) {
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
	if err := p.stage(ctx, s); err != nil {
		return 0, err
	}
	id, err := diskdir.NewID(p.Rand)
	if err != nil {
		return 0, err
	}
	return id, errors.Join(p.move(s, dir, id), p.FS.RemoveAll(p.Staging()))
}
