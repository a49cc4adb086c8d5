package inventory

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// VolumeKey is the encryption key of a volume, with the volume's namespace and name.
type VolumeKey struct {
	Version int    `json:"version"`
	Tenant  string `json:"tenant"`
	Volume  string `json:"volume"`
	Key     []byte `json:"key"` // wrapped with a recovery key when stored in the bucket
}

func keyObject(id pack.Volume, recoveryKeyID string) string {
	return pack.Volumes + "/" + string(id) + "/key/" + recoveryKeyID
}

func readKey(ctx context.Context, b *bucket.Bucket, object string) (k VolumeKey, _ error) {
	text, _, err := b.GetAll(ctx, object, 1<<10)
	if err == nil {
		err = Decode(object, text, &k)
	}
	return k, err
}

// Register adds a volume to the inventory. If recoveryKey is not empty, it also stores the volume's
// key wrapped with that recovery key.
func (c *Client) Register(ctx context.Context, v Volume, recoveryKey string) (err error) {
	wrappedFor := ""
	if recoveryKey != "" && v.KeyID != "" {
		if wrappedFor, err = c.storeKey(ctx, v, recoveryKey); err != nil {
			return fmt.Errorf("store the key of volume %s: %w", v.Name, err)
		}
	}
	return c.edit(ctx, func(inv *Inventory) error {
		if inv.Volume(v.ID) == nil {
			inv.Volumes = append(inv.Volumes, v)
		}
		if listed := inv.Volume(v.ID); wrappedFor != "" && !slices.Contains(listed.RecoveryKeys, wrappedFor) {
			listed.RecoveryKeys = append(listed.RecoveryKeys, wrappedFor)
		}
		return nil
	})
}

func (c *Client) storeKey(ctx context.Context, v Volume, recoveryKey string) (id string, _ error) {
	public, err := recoverykey.ParsePublic(recoveryKey)
	if err != nil {
		return "", fmt.Errorf("recoveryKey %w", err)
	}
	object := keyObject(v.ID, public.ID())
	if _, err := readKey(ctx, c.Bucket, object); !errors.Is(err, bucket.ErrNotFound) {
		return public.ID(), err
	}
	key, err := c.Key(ctx, v, nil)
	if err == nil {
		key, err = public.Wrap(c.Tenant, string(v.ID), key)
	}
	if err == nil {
		_, err = c.Bucket.PutNew(ctx, object, bucket.Bytes(Encode(VolumeKey{version, c.Tenant, v.Name, key})))
	}
	if errors.Is(err, bucket.ErrExists) {
		err = nil
	}
	return public.ID(), err
}

// HasName reports whether the inventory or a wrapped key records name for the volume id. For a claim,
// they have the claim's name, whereas the catalog and the manifests have the name of its Volume. Corrupt
// objects are skipped.
func (c *Client) HasName(ctx context.Context, id pack.Volume, name string) (bool, error) {
	if inv, err := c.Read(ctx); err != nil && !isCorrupt(err) {
		return false, err
	} else if err == nil && inv.Volume(id) != nil && inv.Volume(id).Name == name {
		return true, nil
	}
	var objects []string
	err := c.Bucket.List(ctx, id.Prefix(), func(o bucket.Object) {
		if strings.HasPrefix(o.Key, keyObject(id, "")) {
			objects = append(objects, o.Key)
		}
	})
	if err != nil {
		return false, err
	}
	for _, object := range objects {
		switch k, err := readKey(ctx, c.Bucket, object); {
		case err == nil && k.Volume == name:
			return true, nil
		case err != nil && !isCorrupt(err) && !errors.Is(err, bucket.ErrNotFound):
			return false, err
		}
	}
	return false, nil
}

// ErrKeyLookup marks an error of Client.Key that leaves open whether the key exists.
var ErrKeyLookup = errors.New("cannot read the volume's key")

// noKeyError wraps any other error from Client.Key or Client.Admit.
type noKeyError struct{ error }

func (e noKeyError) Unwrap() error { return e.error }

// Open looks up a volume's key and returns a client for its catalog.
func (c *Client) Open(ctx context.Context, v Volume) (*catalogue.Client, error) {
	source := &catalogue.Client{Bucket: c.Bucket, Volume: v.ID}
	if c.Writer != nil {
		source.Writer = c.Writer(v.ID)
	}
	if _, err := pack.ParseVolume(string(v.ID)); err != nil {
		return source, err
	}
	if v.KeyID == "" {
		if c.Admit != nil && v.Owner.NamespaceUID != "" {
			if err := c.Admit(ctx, v); err != nil {
				return nil, noKeyError{err}
			}
		}
		return source, nil
	}
	var wrapped [][]byte
	for _, id := range v.RecoveryKeys {
		if k, err := readKey(ctx, c.Bucket, keyObject(v.ID, id)); err == nil {
			wrapped = append(wrapped, k.Key)
		} else if !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, pack.ErrDamaged) &&
			!errors.Is(err, bucket.ErrCorrupt) {
			return nil, err
		}
	}
	key, err := c.Key(ctx, v, wrapped)
	if errors.Is(err, ErrKeyLookup) {
		return nil, err
	} else if err != nil {
		return nil, noKeyError{err}
	}
	source.Keys, err = seal.New(key, c.Tenant)
	return source, err
}

// KeysIn returns a Client.Key function that searches the key files in dir.
func KeysIn(dir string) func(context.Context, Volume, [][]byte) ([]byte, error) {
	return func(_ context.Context, v Volume, _ [][]byte) ([]byte, error) {
		files, _ := os.ReadDir(dir) // unreadable files and directories are treated as a missing key
		for _, f := range files {
			text, _ := os.ReadFile(filepath.Join(dir, f.Name()))
			key, _ := seal.ParseKeyFile(text)
			if keys, err := seal.New(key, ""); err == nil && keys.ID() == v.KeyID {
				return key, nil
			}
		}
		return nil, fmt.Errorf("the key of the earlier volume %s is not in %s: recover it with remora key recover, or "+
			"copy it there as %[1]s@%[3]s.key", v.Name, dir, v.ID)
	}
}

// Recover lists the bucket and unwraps all volume keys that were wrapped with the given recovery
// key. It does not need the inventory. On error, it still returns the keys that it could read.
func Recover(ctx context.Context, b *bucket.Bucket, with recoverykey.Private) (map[pack.Volume]VolumeKey, error) {
	keys, keyID := map[pack.Volume]VolumeKey{}, with.Public().ID()
	var failed error
	err := b.List(ctx, pack.Volumes, func(o bucket.Object) {
		id, ok := pack.VolumeOf(o.Key)
		if !ok || o.Key != keyObject(id, keyID) {
			return
		}
		k, err := readKey(ctx, b, o.Key)
		if err == nil {
			k.Key, err = with.Unwrap(k.Tenant, string(id), k.Key)
		}
		if failed = errors.Join(failed, err); err == nil {
			keys[id] = k
		}
	})
	return keys, errors.Join(err, failed)
}
