package binding

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/internal/keyfile"
)

// OpenKeys returns the volume's encryption keys, or nil if the volume is not encrypted. A new
// volume gets a new key, which is durable before any data is encrypted with it. The key of an
// existing volume is never replaced.
func (b *Volume) OpenKeys(ctx context.Context) (*seal.Keys, error) {
	o := b.Object()
	wantSealed := b.cfg.Spec.Sealing == v1alpha1.SealingOn
	isNew := o.Phase == v1alpha1.VolumePending
	if sealed := o.KeyID != ""; !isNew && sealed != wantSealed {
		return nil, fmt.Errorf("class %s sets sealing %q, but the volume was created with the opposite "+
			"setting; encryption cannot be changed after a volume is created",
			b.cfg.Spec.Class, b.cfg.Spec.Sealing)
	}
	if !wantSealed {
		return nil, nil
	}
	key, where, err := b.findKey(ctx, isNew)
	if err != nil {
		return nil, fmt.Errorf("get the volume's encryption key: %w", err)
	}
	keys, err := seal.New(key, b.cfg.Tenant)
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

// findKey reads the volume's key, or creates a key for a new volume. It also returns the key's
// location for error messages. In a cluster the node plugin reads or creates the key.
func (b *Volume) findKey(ctx context.Context, isNew bool) (key []byte, where string, err error) {
	if b.cfg.Plugin != nil {
		key, err = b.cfg.Plugin.Key(ctx, b.Name())
		return key, "the volume's Secret or the node's key directory", err
	}
	where = keyfile.Path(b.cfg.KeyDir, b.Name())
	key, err = keyfile.Read(where)
	if errors.Is(err, fs.ErrNotExist) && isNew {
		key, err = keyfile.Create(where, b.cfg.Rand)
	}
	return key, where, err
}
