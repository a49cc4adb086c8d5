package snapshots

import (
	"context"
	"errors"
	"slices"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

func (r *runner) inventory(at location) *inventory.Client {
	return r.Access.Inventory(at.namespace, at.class)
}

// locationsInUse returns the bucket locations for which a pod currently has a volume or a claim, or to which
// another site may have added snapshots of an active volume.
func locationsInUse(s *rules.State) map[location]bool {
	locations := map[location]bool{}
	for _, o := range s.Volumes {
		if a := volume.ActivityOf(o); (a.Fenced && !a.Is(volume.Inactive) || o.Spec.Claim != "" && s.InUse(o)) &&
			s.Classes[o.Spec.Class].Bucket.URL != "" && o.DeletionTimestamp == nil {
			locations[location{o.Namespace, o.Spec.Class}] = true
		}
	}
	for _, pod := range s.Pods {
		for _, use := range spec.BucketUsesOf(pod) {
			if s.Classes[use.Class].Bucket.URL != "" && pod.DeletionTimestamp == nil {
				locations[location{pod.Namespace, use.Class}] = true
			}
		}
	}
	return locations
}

// maxImported limits how many Snapshot objects a tenant's inventory can make the controller create.
const maxImported = 1000

// mirror creates a Snapshot object for each snapshot group that the namespace may see, and deletes the
// objects whose group no longer exists.
func (r *runner) mirror(ctx context.Context, at location) error {
	imported, err := r.mirrorOnce(ctx, at)
	if imported && err == nil { // a group may have been deleted before its object existed
		_, err = r.mirrorOnce(ctx, at)
	}
	return err
}

func (r *runner) mirrorOnce(ctx context.Context, at location) (imported bool, _ error) {
	// List the objects first, so that every Stored object is in the inventory that is read next.
	var objects v1alpha1.List[v1alpha1.Snapshot]
	if err := r.Live.List(ctx, &objects, client.InNamespace(at.namespace)); err != nil {
		return false, err
	}
	inv, err := r.inventory(at).Read(ctx)
	if err != nil {
		return false, err
	}
	audience, err := r.audienceOf(ctx, at, inv)
	if err != nil {
		return false, err
	}
	have := map[string]bool{}
	for _, o := range objects.Items {
		switch g := inv.Group(o.Name); {
		case o.Status.Phase == "" && finished(&o) && g != nil && audience.sees(inv, *g): // finish an interrupted import
			err = errors.Join(err, r.saveImported(ctx, audience.locationOf(*g), o.DeepCopy(), *g))
		case o.Status.Phase == v1alpha1.SnapshotStored && o.Status.Class == at.class && !deleteRequested(&o) &&
			(g == nil || g.Deleting):
			err = errors.Join(err, r.deleteObject(ctx, &o))
		}
		have[o.Name] = true
	}
	for _, g := range inv.Groups[max(0, len(inv.Groups)-maxImported):] {
		if !have[g.Name] && !g.Deleting && err == nil && audience.sees(inv, g) {
			imported, err = true, r.importGroup(ctx, audience.locationOf(g), g)
		}
	}
	return imported, err
}

func (r *runner) importGroup(ctx context.Context, at location, g inventory.Group) error {
	o := &v1alpha1.Snapshot{Namespace: at.namespace, Name: g.Name,
		Annotations: map[string]string{v1alpha1.AnnotationImported: "true"}}
	if g.Schedule != "" {
		o.Labels = map[string]string{v1alpha1.LabelSchedule: g.Schedule}
	}
	for _, m := range g.Members {
		o.Spec.Volumes = append(o.Spec.Volumes, m.Volume)
	}
	if err := r.Live.Create(ctx, o); err != nil {
		return client.IgnoreAlreadyExists(err)
	}
	return r.saveImported(ctx, at, o, g)
}

// lookupTimeout limits how long an unavailable bucket delays the failure of a Snapshot.
const lookupTimeout = 5 * time.Second

// storedEarlier returns the group that was stored for a Snapshot before etcd was restored, or nil if none
// is found. Only the names that the controller derives from unique IDs identify such a group. With any other
// name, the group may hold the older data of a former Snapshot.
func (r *runner) storedEarlier(ctx context.Context, o *v1alpha1.Snapshot) *inventory.Group {
	isSafety := func(v *v1alpha1.VolumeObject) bool {
		return v.Namespace == o.Namespace && volume.ActivityOf(v).Safety == o.Name
	}
	if o.Status.Class == "" || !inventory.Managed(o.Name) && !slices.ContainsFunc(r.State().Volumes, isSafety) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if inv, err := r.Access.Inventory(o.Namespace, o.Status.Class).Read(ctx); err == nil {
		if g := inv.Group(o.Name); g != nil && !g.Deleting {
			return g
		}
	}
	return nil
}

func (r *runner) saveImported(ctx context.Context, at location, o *v1alpha1.Snapshot, g inventory.Group) error {
	o.Status.Class = at.class
	setStatus(&o.Status, g)
	return r.save(ctx, o, v1alpha1.SnapshotStored)
}
