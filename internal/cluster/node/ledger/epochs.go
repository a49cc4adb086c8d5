package ledger

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// maxGarbage limits the number of removed replicas in an object, so that a sidecar cannot grow the
// object without bound.
const maxGarbage = 64

// Grant tracks a range of epochs that the Volume object has reserved for a pod. If the Grant does
// not match the object's owner and epoch, the whole range counts as used.
type Grant struct {
	Pod  string `json:"pod"`  // the pod's UID
	Used uint64 `json:"used"` // the highest epoch issued to a sidecar
	Last uint64 `json:"last"` // the end of the range, which is the object's epoch
}

// unused returns how many epochs can be issued without the API server.
func (r Record) unused() uint64 {
	if s := &r.Object.Status; r.Grant.Pod != s.OwnerUID || r.Grant.Last != s.Epoch {
		return 0
	}
	return r.Grant.Last - r.Grant.Used
}

// Volume returns the volume as a process sees it. The owner sees the highest used epoch, and a
// generation that increases with that epoch, so that taking the next epoch is an ordinary
// compare-and-swap.
func (r Record) Volume(owner bool) v1alpha1.Volume {
	v := r.Object.DeepCopy().Volume()
	if owner {
		v.Epoch -= r.unused()
		v.Incarnation -= uint32(r.unused())
		v.Generation = podsocket.OwnerGeneration(v.Generation, v.Epoch)
	}
	return v
}

// Granted records an object that this node has just written with a new grant for its owner.
func (l *Ledger) Granted(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if err := l.Observe(ctx, o); err != nil {
		return err
	}
	l.grant(o, o.Status.Epoch-volume.Grant)
	return nil
}

func (l *Ledger) grant(o *v1alpha1.VolumeObject, used uint64) {
	err := l.UpdateRecord(o, func(r *Record) error {
		// Otherwise the object came from an etcd backup, and these epochs may already have been
		// issued.
		if r.Grant.Last <= used {
			r.Grant = Grant{Pod: o.Status.OwnerUID, Used: used, Last: o.Status.Epoch}
		}
		return nil
	})
	if err != nil {
		l.cfg.Logger.Warn("cannot save an epoch grant; each sidecar restart will need the API server",
			"volume", o.Name, "err", err)
	}
}

// Update performs a compare-and-swap for a process that has read r. Taking an epoch from the grant
// does not contact the API server. Update returns authority.ErrConflict if r is stale, and
// podsocket.ErrRefused if the change is not permitted.
func (l *Ledger) Update(ctx context.Context, r Record, now v1alpha1.Volume, by volume.Server) (v1alpha1.Volume, error) {
	was, stored := r.Volume(by.Owner), r.Volume(false)
	conflict := fmt.Errorf("%w: %s", authority.ErrConflict, was.Name)
	if was.Generation != now.Generation || now.Size < was.Size { // editing spec.size keeps the generation
		return now, conflict
	}
	if err := volume.Permit(was, now, by); err != nil {
		return now, fmt.Errorf("%w: %w", podsocket.ErrRefused, err)
	}
	if len(r.Object.Status.Garbage) >= maxGarbage && by.Owner && !slices.Equal(was.Members, now.Members) {
		return now, fmt.Errorf("%w: %d removed replicas are still awaiting deletion", podsocket.ErrRefused, maxGarbage)
	}
	next := now.Clone()
	next.Generation, next.Epoch, next.Incarnation = stored.Generation, stored.Epoch, stored.Incarnation
	if now.Epoch > was.Epoch && !l.use(r, now.Epoch) {
		// The grant is exhausted, or its use cannot be saved to disk. Take the epoch from a new
		// grant.
		volume.AdvanceEpoch(&now, max(now.Epoch, stored.Epoch+1)-now.Epoch)
		volume.AdvanceEpoch(&next, now.Epoch+volume.Grant-1-next.Epoch)
	}
	if !volume.Equal(next, stored) {
		err := l.Modify(ctx, was.Namespace, was.Name, func(o *v1alpha1.VolumeObject) error {
			if !volume.Equal(o.Volume(), stored) {
				return conflict
			}
			volume.Store(o, next, time.Now())
			r.Object = o
			return nil
		})
		if err != nil {
			return now, err
		}
	}
	if next.Epoch > stored.Epoch {
		l.grant(r.Object, now.Epoch)
	}
	r.Grant = Grant{Pod: next.OwnerUID, Used: now.Epoch, Last: next.Epoch}
	return r.Volume(by.Owner), nil
}

// use durably marks an epoch of the grant as issued, and reports whether it succeeded.
func (l *Ledger) use(read Record, epoch uint64) bool {
	return nil == l.UpdateRecord(read.Object, func(r *Record) error {
		if r.Object == nil || r.Grant != read.Grant || r.unused() == 0 || epoch > r.Grant.Last {
			return authority.ErrConflict
		}
		r.Grant.Used = epoch
		return nil
	})
}
