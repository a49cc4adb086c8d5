package bucketmove

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/move"
	"github.com/remora-storage/remora/volume"
)

// requestTimeout is how long a request to a bucket is retried.
const requestTimeout = 10 * time.Second

func (j *job) ref(of v1alpha1.BucketSpec) volume.BucketRef {
	return volume.DirectBucket(j.classes[0], of)
}

func (j *job) bucket(tenant string, of v1alpha1.BucketSpec) *bucket.Bucket {
	return j.Access.Bucket(tenant, string(j.ref(of)), bucket.Config{Patience: requestTimeout})
}

func (j *job) run(ctx context.Context) error {
	if err := j.setPaused(ctx, false); err != nil { // an earlier controller may have paused the classes
		return err
	}
	// The keeper checks a bucket by writing to it before first use.
	if _, err := j.bucket(j.Access.Namespace, j.to).Head(ctx, "check"); !errors.Is(err, bucket.ErrNotFound) && err != nil {
		return fmt.Errorf("the new bucket is unusable: %w", errors.Unwrap(err))
	}
	skip, err := j.skipsCopy(ctx)
	if err == nil && !skip {
		err = j.copy(ctx, false)
	}
	if err == nil {
		err = j.pause(ctx)
	}
	switch {
	case err != nil:
	case skip:
		err = j.unlistMissing(ctx)
	default:
		err = j.copy(ctx, true)
	}
	if err != nil {
		return err
	}
	return j.complete(ctx, !skip)
}

// copy makes one pass over the tenants.
func (j *job) copy(ctx context.Context, final bool) error {
	names, err := j.selectTenants(ctx)
	if err != nil {
		return err
	}
	var total int64
	for _, name := range names {
		if j.tenants[name] == nil {
			j.tenants[name] = move.New(move.Config{Tenant: name, From: j.bucket(name, j.from), To: j.bucket(name, j.to),
				FromURL: j.from.URL, Progress: j.progress})
		}
		if !final {
			size, err := j.tenants[name].Size(ctx)
			if total += size; err != nil {
				return fmt.Errorf("namespace %s: %w", name, err)
			}
			j.total.Store(total)
		}
	}
	for _, name := range names {
		if !final {
			err = j.tenants[name].Prepare(ctx)
		} else if err = j.tenants[name].Finish(ctx); err == nil {
			err = j.wrapKeys(ctx, name)
		}
		if errors.Is(err, move.ErrConflict) {
			err = fmt.Errorf("%w; fix: choose an empty bucket, or add a prefix to the URL", err)
		}
		if err != nil {
			return fmt.Errorf("namespace %s: %w", name, err)
		}
	}
	return nil
}

// wrapKeys stores the keys of the volumes that have no recovery key, which the local bucket does not require.
func (j *job) wrapKeys(ctx context.Context, tenant string) error {
	in := j.Access.Inventory(tenant, string(j.ref(j.to)))
	inv, err := in.Read(ctx)
	if err != nil || j.to.RecoveryKey == "" {
		return err
	}
	for _, v := range inv.Volumes {
		if v.KeyID == "" || len(v.RecoveryKeys) > 0 {
			continue
		}
		if _, err = in.Key(ctx, v, nil); err == nil {
			err = in.Register(ctx, v, j.to.RecoveryKey)
		} else if !errors.Is(err, inventory.ErrKeyLookup) {
			err = nil // only another cluster has the key
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unlistMissing deletes the Snapshot objects that could not be restored after a switch without a copy.
func (j *job) unlistMissing(ctx context.Context) error {
	var all v1alpha1.List[v1alpha1.Snapshot]
	if err := j.Live.List(ctx, &all); err != nil {
		return err
	}
	inventories := map[string]*inventory.Inventory{}
	for _, o := range all.Items {
		if o.Status.Phase != v1alpha1.SnapshotStored || !slices.Contains(j.classes, o.Status.Class) {
			continue
		}
		var err error
		if inventories[o.Namespace] == nil {
			inventories[o.Namespace], err = j.Access.Inventory(o.Namespace, string(j.ref(j.to))).Read(ctx)
		}
		if err == nil && inventories[o.Namespace].Group(o.Name) == nil {
			err = client.IgnoreNotFound(j.Live.Delete(ctx, &o, client.Preconditions{UID: &o.UID}))
		}
		if err != nil {
			return fmt.Errorf("namespace %s: %w", o.Namespace, err)
		}
	}
	return nil
}

// complete switches the classes to the new bucket.
func (j *job) complete(ctx context.Context, copied bool) error {
	message := fmt.Sprintf("the class now uses %s, which has a verified copy of %s", j.to.URL, j.from.URL)
	if !copied {
		message = fmt.Sprintf("the class now uses %s; %s was not copied, because of the annotation %s", j.to.URL, j.from.URL,
			v1alpha1.AnnotationBucketMoved)
	}
	err := j.updateStatus(ctx, func(b rules.ClassBucket) (v1alpha1.BucketStatus, error) {
		if !b.Status.Paused || !j.appliesTo(b) {
			return b.Status, errOutdated
		}
		return b.Status.Switched(b.Wanted, copied), nil
	})
	if err == nil {
		j.record(ctx, rules.Event{Reason: "BucketMoved", Message: message})
	}
	return err
}

func (j *job) appliesTo(b rules.ClassBucket) bool {
	return b.Status.URL == j.from.URL && b.Wanted.URL == j.to.URL
}
