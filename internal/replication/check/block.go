package check

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/block"
)

// fileSystem checks the ext4 or XFS file system inside a block volume.
func (r *replicaCheck) fileSystem(ctx context.Context) error {
	const what = "file system"
	fsType, disk, err := cachefs.ViewDisk(r.store, r.keys)
	if err == nil && disk == nil {
		return nil
	} else if fsType == meta.DiskRaw {
		r.note(r.path, what, fsType, "not checked: the content of a raw device belongs to its application")
		return nil
	}
	if err == nil {
		err = block.Check(ctx, fsType, disk)
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		r.note(r.path, what, fsType, "clean after journal replay")
	case errors.As(err, new(*store.AbsentError)):
		r.note(r.path, what, fsType, notChecked+"this replica does not have all blocks locally")
	case block.Is(err, block.Damaged):
		r.find(r.path, what, fsType, "corrupt (see docs/use/block.md for how to repair it): %v", err)
	default:
		r.find(r.path, what, fsType, "not checked: %v", err)
	}
	return ctx.Err()
}
