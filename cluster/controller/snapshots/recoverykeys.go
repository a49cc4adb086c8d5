package snapshots

import (
	"context"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/recoverykey"
)

// rotateEvery repeats a rotation, because a sidecar that was injected with the retired key stores that
// key again when it restarts.
const rotateEvery = 10 * time.Minute

// rotation replaces one recovery key with another in a tenant's inventory.
type rotation struct {
	location
	retired, current string
}

// pendingRotations returns a rotation for each namespace with Volumes of a class that has retired a
// recovery key.
func pendingRotations(s *rules.State) map[rotation]bool {
	rotations := map[rotation]bool{}
	for name, class := range s.Classes {
		if class.Bucket.RetiredKey == "" {
			continue
		}
		for _, o := range s.Volumes {
			if o.Spec.Class == name {
				rotations[rotation{location{o.Namespace, name}, class.Bucket.RetiredKey, class.Bucket.RecoveryKey}] = true
			}
		}
	}
	return rotations
}

func (r *runner) rotate(ctx context.Context, to rotation) error {
	for name, class := range r.State().Classes {
		if class.Bucket.URL == r.State().Classes[to.class].Bucket.URL && sameKey(class.Bucket.RecoveryKey, to.retired) {
			r.recordClassEvent(ctx, to.class, rules.Event{Warning: true, Reason: "RecoveryKeyNotRotated",
				Message: "class " + name + " still uses the retired key for the same bucket; fix: change its recoveryKey too"})
			return nil
		}
	}
	rotated, err := r.inventory(to.location).Rotate(ctx, to.retired, to.current)
	if rotated > 0 {
		r.recordClassEvent(ctx, to.class, rules.Event{Reason: "RecoveryKeyRotated",
			Message: fmt.Sprintf("the keys of %d volumes of namespace %s moved to the new recovery key", rotated, to.namespace)})
	}
	if err != nil && ctx.Err() == nil { // retried after rotateEvery
		r.recordClassEvent(ctx, to.class, rules.Event{Warning: true, Reason: "RecoveryKeyNotRotated",
			Message: message(fmt.Errorf("some volumes of namespace %s still need the retired key: %w", to.namespace, err))})
	}
	return nil
}

func sameKey(a, b string) bool {
	first, errA := recoverykey.ParsePublic(a)
	second, errB := recoverykey.ParsePublic(b)
	return errA == nil && errB == nil && first.ID() == second.ID()
}
