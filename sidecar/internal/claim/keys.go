package claim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/internal/keyfile"
)

// openKeys reads the volume's key; nil where sealing is off. A new volume gets a new key, durable before anything is sealed with it.
// A volume that has a key never gets another.
func (c *Claim) OpenKeys(ctx context.Context) (*seal.Keys, error) {
	o := c.Object()
	wantSealed := c.cfg.Spec.Sealing == v1alpha1.SealingOn
	isNew := o.Phase == v1alpha1.VolumePending
	if sealed := o.KeyID != ""; !isNew && sealed != wantSealed {
		return nil, fmt.Errorf("class %s sets sealing %q, but the volume was created with the opposite "+
			"setting; encryption cannot be changed after a volume is created",
			c.cfg.Spec.Class, c.cfg.Spec.Sealing)
	}
	if !wantSealed {
		return nil, nil
	}
	key, where, err := c.findKey(ctx, isNew)
	if err != nil {
		return nil, fmt.Errorf("get the volume's encryption key: %w", err)
	}
	keys, err := seal.New(key, c.cfg.Tenant)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	if !isNew && keys.ID() != o.KeyID {
		return nil, fmt.Errorf("%s contains key %s, but the volume is encrypted with key %s; "+
			"restore the correct key; no data was modified",
			where, keys.ID(), o.KeyID)
	}
	return keys, nil
}

// findKey reads the key, or makes one for a new volume, and says where it is. In node mode the node plugin does both.
func (c *Claim) findKey(ctx context.Context, isNew bool) (key []byte, where string, err error) {
	if c.cfg.Plugin != nil {
		key, err = c.cfg.Plugin.Key(ctx, c.Name())
		return key, "the volume's Secret or the node's key directory", err
	}
	where = keyfile.Path(c.cfg.KeyDir, c.Name())
	key, err = keyfile.Read(where)
	if errors.Is(err, fs.ErrNotExist) && isNew {
		key, err = keyfile.Create(where, c.cfg.Rand)
	}
	return key, where, err
}
