package diskdir

import (
	"errors"
	"path/filepath"

	"github.com/remora-storage/remora/disk"
)

const retiredFile = "retired"

// Retire durably records that a replica has left its replica group. It deletes no data.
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

// IsRetired reports whether Retire was called for the replica at path.
func IsRetired(fs disk.FS, path string) bool {
	_, err := fs.Stat(filepath.Join(path, retiredFile))
	return err == nil
}
