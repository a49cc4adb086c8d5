package diskdir

import (
	"errors"
	"path/filepath"

	"github.com/remora-storage/remora/disk"
)

const retiredFile = "retired"

// Retire notes durably that a replica has left its group. Nothing of it is removed.
func (d *Dir) Retire(id ID) error {
	path := d.ReplicaPath(id)
	if IsRetired(d.fs, path) {
		return nil
	}
	f, err := d.fs.Create(filepath.Join(path, retiredFile), disk.Category)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), disk.SyncDir(d.fs, path))
}

// IsRetired tells whether the replica in a directory has that mark.
func IsRetired(fs disk.FS, path string) bool {
	_, err := fs.Stat(filepath.Join(path, retiredFile))
	return err == nil
}
