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
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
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

// cachedKeys caches keys in a directory in memory, for use while the key service is unavailable, or after
// their Secrets are lost.
type cachedKeys struct {
	Keys
	dir string
}

// cachedKeyTimeout limits the wait for the delivered key when the key is cached. The former is
// still tried first, so that deleting or repairing a key takes effect.
const cachedKeyTimeout = 300 * time.Millisecond

func (c cachedKeys) Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error) {
	known := c.cached(v)
	if known != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cachedKeyTimeout)
		defer cancel()
	}
	key, err := c.Keys.Key(ctx, v)
	switch {
	case err == nil && !bytes.Equal(key, known):
		// If caching fails, the next sidecar start merely depends on the API server.
		_ = os.WriteFile(c.file(v), key, 0o600)
	case err != nil && !errors.Is(err, kube.ErrNotFound) && known != nil:
		return known, nil
	}
	return key, err
}

func (c cachedKeys) file(v v1alpha1.Volume) string {
	return filepath.Join(c.dir, v.Namespace+"."+url.PathEscape(v.UID))
}

// cached returns a volume's key if it is in the cache, and otherwise nil.
func (c cachedKeys) cached(v v1alpha1.Volume) []byte {
	if key, _ := os.ReadFile(c.file(v)); len(key) == keySize {
		return key
	}
	return nil
}

// openInbox starts to receive keys and credentials from the controller, until ctx is canceled.
func (n *node) openInbox(ctx context.Context) (err error) {
	c := n.cfg.Confinement
	if c == nil {
		return nil
	}
	service, err := volumekey.New(c.KeyService)
	if err != nil {
		return err
	}
	inbox, err := secrets.Open(secrets.Config{Node: n.cfg.Node, Namespace: c.Namespace, API: c.API, Service: service,
		KeyFile: filepath.Join(n.cfg.Root, replicas.StateDir, "delivery.key"), CacheDir: c.CacheDir})
	if err != nil {
		return err
	}
	n.cfg.Keys, n.cfg.secrets = inbox, inbox
	n.background.Go(func() { replicas.Repeat(ctx, n.cfg.Logger, "receive keys", nil, time.Second, inbox.Watch) })
	n.background.Go(func() {
		replicas.Repeat(ctx, n.cfg.Logger, "request keys", inbox.Requested, time.Second, inbox.Publish)
	})
	return nil
}
