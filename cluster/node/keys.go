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
	"github.com/remora-storage/remora/cluster/node/kube"
)

// keySize is AES-256's.
const keySize = 32

// key returns a volume's. For its owner, one that was never served gets one; one that was never gets another.
func (n *node) key(ctx context.Context, v v1alpha1.Volume, owner bool) ([]byte, error) {
	key, err := n.cfg.Keys.Key(ctx, v)
	if !errors.Is(err, kube.ErrNotFound) {
		return key, err
	}
	if !owner || v.Phase != v1alpha1.VolumePending || v.KeyID != "" {
		return nil, refused("the encryption key of Volume %s is missing, so its data cannot be read; "+
			"restore the key's Secret: %w", v.Name, err)
	}
	fresh := make([]byte, keySize)
	_, _ = rand.Read(fresh) // never fails (crypto/rand)
	return n.cfg.Keys.Make(ctx, v, fresh)
}

// cachedKeys answers from a folder in memory while the API server does not.
type cachedKeys struct {
	Keys
	dir string
}

// keyPatience is how long the API server is waited for where the key is known. It is asked all the same: a
// key that was taken away, or mended, is meant to be.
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
		_ = os.WriteFile(file, key, 0o600) // without it, the next start waits for the API server
	case err != nil && !errors.Is(err, kube.ErrNotFound) && len(known) == keySize:
		return known, nil
	}
	return key, err
}

func (c cachedKeys) file(v v1alpha1.Volume) string {
	return filepath.Join(c.dir, v.Namespace+"."+url.PathEscape(v.UID))
}

// ensure stores a key again that a restored etcd has never had.
func (c cachedKeys) ensure(ctx context.Context, v v1alpha1.Volume) error {
	_, err := c.Keys.Key(ctx, v)
	if known, _ := os.ReadFile(c.file(v)); errors.Is(err, kube.ErrNotFound) && len(known) == keySize {
		_, err = c.Make(ctx, v, known)
	}
	return err
}
