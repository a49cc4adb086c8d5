package keeper

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// DisksVariable is the environment variable that lists a tenant's directories on the node's
// additional disks, separated by colons. The tenant's process passes them to Confine.
const DisksVariable = "REMORA_KEEPER_DISKS"

var errNewDisk = errors.New("the node has a new disk, which only a new process can access")

// directories returns the tenant's directories on the node's additional disks, by path.
func (t *tenant) directories() map[string]os.FileInfo {
	found := map[string]os.FileInfo{}
	if disks := t.k.disks.Load(); disks != nil {
		for _, disk := range *disks {
			if info, err := os.Stat(filepath.Join(disk, t.name)); err == nil {
				found[filepath.Join(disk, t.name)] = info
			}
		}
	}
	return found
}

// awaitNewDisk returns errNewDisk once the tenant has a directory that is not one of the known ones,
// because a disk was mounted or replaced. It returns nil when ctx is canceled.
func (t *tenant) awaitNewDisk(ctx context.Context, known map[string]os.FileInfo) error {
	for backoff.Sleep(ctx, 2*time.Second) {
		for path, info := range t.directories() {
			if !os.SameFile(known[path], info) {
				return errNewDisk
			}
		}
	}
	return nil
}
