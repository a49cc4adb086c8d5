package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume"
)

// FileKeys stores keys on the node in ROOT/.keys/<namespace>/<Volume UID>, readable only by root.
// Privileged mode uses it because a pod's service account must not read Secrets. The keys are
// stored next to the data, so they protect the data from other pods, but not from theft of the
// disk.
type FileKeys struct{ Root string }

// keysDir is not a valid namespace name, so it cannot collide with a tenant's directory.
const keysDir = ".keys"

func (k FileKeys) open(v v1alpha1.Volume) (*os.Root, string, error) {
	if !podUID.MatchString(v.UID) || v.Namespace == "" {
		return nil, "", fmt.Errorf("open the key of Volume %s: missing namespace or invalid UID %q", v.Name, v.UID)
	}
	dir, err := host.Root(k.Root)
	if err != nil {
		return nil, "", err
	}
	for _, name := range []string{keysDir, v.Namespace} {
		next, err := dir.Ensure(name, 0o700, 0, 0)
		if err == nil {
			err = dir.Sync()
		}
		dir.Close()
		if err != nil {
			return nil, "", err
		}
		dir = next
	}
	defer dir.Close()
	root, err := os.OpenRoot(fmt.Sprintf("/proc/self/fd/%d", dir.Fd()))
	return root, v.UID, err
}

// Key reads the key of a volume.
func (k FileKeys) Key(_ context.Context, v v1alpha1.Volume) ([]byte, error) {
	dir, name, err := k.open(v)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return readKey(dir, name)
}

func readKey(dir *os.Root, name string) ([]byte, error) {
	text, err := dir.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", kube.ErrNotFound, err)
	}
	if err != nil {
		return nil, err
	}
	key, err := volumekey.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("key file %s %w", name, err)
	}
	return key, nil
}

// Make stores the key of a new volume and returns it. If the volume already has a key, Make returns
// the existing key.
func (k FileKeys) Make(_ context.Context, v v1alpha1.Volume, key []byte) ([]byte, error) {
	dir, name, err := k.open(v)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	fresh := "." + name + "." + volume.NewID()
	f, err := dir.OpenFile(fresh, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = f.Write(volumekey.Format(key))
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		if err = dir.Link(fresh, name); errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	if err = errors.Join(err, dir.Remove(fresh)); err != nil {
		return nil, err
	}
	parent, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(parent.Sync(), parent.Close()); err != nil {
		return nil, err
	}
	return readKey(dir, name)
}
