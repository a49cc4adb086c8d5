// Package keyrotation moves the volume keys in a bucket from a class's retired recovery key to its
// current one. Package rewrap does the same for the keys in Secrets and the key service.
//
// The package starts no goroutine. The caller decides when a rotation runs.
package keyrotation

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/inventory"
)

// Every is the interval at which a rotation must be repeated, because a sidecar that was injected
// with the retired key stores that key again when it restarts.
const Every = 10 * time.Minute

// Rotation replaces one recovery key with another in a tenant's inventory.
type Rotation struct {
	Namespace, Class string
	Retired, Current string // public keys
}

// Pending returns a Rotation for each namespace with Volumes of a class that has retired a recovery key.
func Pending(s *rules.State) map[Rotation]bool {
	rotations := map[Rotation]bool{}
	for name, class := range s.Classes {
		if class.Bucket.RetiredKey == "" {
			continue
		}
		for _, o := range s.Volumes {
			if o.Spec.Class == name {
				rotations[Rotation{o.Namespace, name, class.Bucket.RetiredKey, class.Bucket.RecoveryKey}] = true
			}
		}
	}
	return rotations
}

// Config holds the dependencies of a Reconciler.
type Config struct {
	State func() *rules.State // returns the result of the latest pass
	// Inventory returns a client for a namespace's part of the bucket of a class.
	Inventory func(namespace, class string) *inventory.Client
	// Record records an event on a VolumeClass.
	Record func(ctx context.Context, class string, e rules.Event)
}

// Reconciler performs rotations. It keeps no state between calls.
type Reconciler struct{ cfg Config }

// New returns a Reconciler.
func New(cfg Config) *Reconciler { return &Reconciler{cfg} }

// Reconcile performs one rotation. It reports a failure as an event and returns nil, so that the
// rotation is retried after Every and not at once.
func (r *Reconciler) Reconcile(ctx context.Context, to Rotation) error {
	classes := r.cfg.State().Classes
	for name, class := range classes {
		if class.Bucket.URL == classes[to.Class].Bucket.URL && sameKey(class.Bucket.RecoveryKey, to.Retired) {
			r.warn(ctx, to, "class "+name+" still uses the retired key for the same bucket; fix: change its recoveryKey too")
			return nil
		}
	}
	rotated, err := r.cfg.Inventory(to.Namespace, to.Class).Rotate(ctx, to.Retired, to.Current)
	if rotated > 0 {
		r.cfg.Record(ctx, to.Class, rules.Event{Reason: "RecoveryKeyRotated",
			Message: fmt.Sprintf("the keys of %d volumes of namespace %s moved to the new recovery key", rotated, to.Namespace)})
	}
	if err != nil && ctx.Err() == nil {
		r.warn(ctx, to, fmt.Sprintf("some volumes of namespace %s still need the retired key: %v", to.Namespace, err))
	}
	return nil
}

func (r *Reconciler) warn(ctx context.Context, to Rotation, text string) {
	oneLine := fmt.Sprintf("%.900s", strings.ReplaceAll(text, "\n", "; "))
	r.cfg.Record(ctx, to.Class, rules.Event{Warning: true, Reason: "RecoveryKeyNotRotated", Message: oneLine})
}

func sameKey(a, b string) bool {
	first, errA := recoverykey.ParsePublic(a)
	second, errB := recoverykey.ParsePublic(b)
	return errA == nil && errB == nil && first.ID() == second.ID()
}

// Tenant returns the namespace whose workers the rotation uses.
func (r Rotation) Tenant() string { return r.Namespace }
