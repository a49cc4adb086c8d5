// Package authority is the Volume store. A Volume object lists the members of a volume and
// determines which process may begin its next epoch. Every update is a compare-and-swap and is
// durable when Update returns.
//
// Files implements the store for dev mode. In a cluster the objects are in Kubernetes, and
// podsocket.Client reaches them through the node plugin. Modify works with either.
package authority

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/atomicfile"
	"github.com/remora-storage/remora/volume"
)

// ErrConflict reports that the object has changed since it was read. The caller must read it again.
var ErrConflict = volume.ErrStaleGeneration

// ErrNotFound reports that the volume does not exist.
var ErrNotFound = volume.ErrNoSuchVolume

// Files stores each Volume of a namespace as <dir>/<name>.json.
type Files struct{ Dir string }

// Get reads a volume. It returns ErrNotFound if the volume does not exist.
func (f Files) Get(_ context.Context, name string) (v1alpha1.Volume, error) {
	var v v1alpha1.Volume
	b, err := os.ReadFile(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return v, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return v, fmt.Errorf("volume object %s: %w", f.path(name), err)
	}
	return v, nil
}

// List reads all volumes of the namespace, sorted by name. A volume that cannot be read is omitted
// from the result and named in the error.
func (f Files) List(ctx context.Context) ([]v1alpha1.Volume, error) {
	entries, err := os.ReadDir(f.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []v1alpha1.Volume
	var errs []error
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".json")
		if !ok || strings.HasPrefix(name, ".") {
			continue
		}
		v, err := f.Get(ctx, name)
		switch {
		case err == nil:
			all = append(all, v)
		case !errors.Is(err, ErrNotFound): // ErrNotFound means a concurrent deletion
			errs = append(errs, err)
		}
	}
	return all, errors.Join(errs...)
}

// Update writes v if the stored object still has v's Generation, and returns v with the new
// Generation. Generation 0 creates the object.
func (f Files) Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	lock, err := os.OpenFile(filepath.Join(f.Dir, ".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return v, err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return v, fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	old, err := f.Get(ctx, v.Name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return v, err
	}
	if old.Generation != v.Generation {
		return v, fmt.Errorf("%w: %s is at generation %d, not %d", ErrConflict, v.Name, old.Generation, v.Generation)
	}
	if err := v.CheckWitness(&old); err != nil {
		return v, err
	}
	v.Generation++
	return v, f.write(v)
}

func (f Files) path(name string) string { return filepath.Join(f.Dir, name+".json") }

// write replaces the file atomically, so that a reader sees either the old or the new object, even
// after a power failure.
func (f Files) write(v v1alpha1.Volume) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(f.path(v.Name), append(b, '\n'), 0o600)
}
