package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// keySize is the size of an AES-256 key in bytes.
const keySize = 32

// key returns a volume's encryption key. It generates a key only for the owner of a volume that has
// never been served. A missing key is never replaced.
func (n *node) key(ctx context.Context, v v1alpha1.Volume, owner bool) ([]byte, error) {
	key, err := n.cfg.Keys.Key(ctx, v)
	if !errors.Is(err, kube.ErrNotFound) {
		return key, err
	}
	if !owner || v.Phase != v1alpha1.VolumePending || v.KeyID != "" {
		return nil, refused("the encryption key of Volume %s is missing, so its data cannot be read; "+
			"restore the key's Secret or, after the loss of etcd, run kubectl remora adopt: %w", v.Name, err)
	}
	fresh := make([]byte, keySize)
	_, _ = rand.Read(fresh) // never fails (crypto/rand)
	return n.cfg.Keys.Make(ctx, v, fresh)
}

// cachedKeys caches keys in a directory in memory, for use while the API server is unavailable.
type cachedKeys struct {
	Keys
	dir string
}

// cachedKeyTimeout limits the wait for the API server when the key is cached. The API server is
// still tried first, so that deleting or repairing a key takes effect.
const cachedKeyTimeout = 300 * time.Millisecond

func (c cachedKeys) Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error) {
	file := c.file(v)
	known, _ := os.ReadFile(file)
	if len(known) == keySize {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cachedKeyTimeout)
		defer cancel()
	}
	key, err := c.Keys.Key(ctx, v)
	switch {
	case err == nil && !bytes.Equal(key, known):
		// If caching fails, the next sidecar start merely depends on the API server.
		_ = os.WriteFile(file, key, 0o600)
	case err != nil && !errors.Is(err, kube.ErrNotFound) && len(known) == keySize:
		return known, nil
	}
	return key, err
}

func (c cachedKeys) file(v v1alpha1.Volume) string {
	return filepath.Join(c.dir, v.Namespace+"."+url.PathEscape(v.UID))
}

// ensure checks that the API server has a volume's key, and stores the cached key if it does not,
// as after etcd is restored from an older backup.
func (c cachedKeys) ensure(ctx context.Context, v v1alpha1.Volume) error {
	_, err := c.Keys.Key(ctx, v)
	if known, _ := os.ReadFile(c.file(v)); errors.Is(err, kube.ErrNotFound) && len(known) == keySize {
		_, err = c.Make(ctx, v, known)
	}
	return err
}

// prefetch puts a volume's key into the cache, unless it is there already.
func (c cachedKeys) prefetch(ctx context.Context, v v1alpha1.Volume) error {
	if info, err := os.Stat(c.file(v)); err == nil && info.Size() == keySize {
		return nil
	}
	_, err := c.Key(ctx, v)
	return err
}
