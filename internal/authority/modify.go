package authority

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// GetUpdater reads Volume objects and updates them by compare-and-swap.
type GetUpdater interface {
	Get(ctx context.Context, name string) (v1alpha1.Volume, error)
	Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error)
}

// ErrUnchanged is returned by the change function of Modify to skip the update.
var ErrUnchanged = errors.New("the Volume object needs no change")

// maxConflicts limits the retries of Modify. It is far above what concurrent writers cause in
// practice.
const maxConflicts = 100

// Modify reads a Volume object, applies change and writes the result, retrying on conflicts. It
// returns the resulting object. If change returns an error, Modify writes nothing and returns that
// error, or nil for ErrUnchanged.
func Modify(ctx context.Context, a GetUpdater, name string, change func(*v1alpha1.Volume) error) (v1alpha1.Volume, error) {
	for range maxConflicts {
		v, err := a.Get(ctx, name)
		if err != nil {
			return v, err
		}
		changed := v.Clone()
		if err := change(&changed); err != nil {
			if errors.Is(err, ErrUnchanged) {
				err = nil
			}
			return v, err
		}
		changed, err = a.Update(ctx, changed)
		if !errors.Is(err, ErrConflict) {
			return changed, err
		}
		if err := ctx.Err(); err != nil {
			return v, err
		}
	}
	return v1alpha1.Volume{}, fmt.Errorf("%w: %s, %d times in a row", ErrConflict, name, maxConflicts)
}

// New returns the object for a new volume, with a random UID and replica group ID. Update stores
// it.
func New(namespace, name string) (v1alpha1.Volume, error) {
	var b [24]byte
	if _, err := rand.Read(b[:]); err != nil {
		return v1alpha1.Volume{}, fmt.Errorf("generate a volume UID: %w", err)
	}
	b[16] |= 1 // a replica group ID must not be 0
	return v1alpha1.Volume{Namespace: namespace, Name: name, UID: hex.EncodeToString(b[:16]), Group: hex.EncodeToString(b[16:])}, nil
}
