package admission

import (
	"context"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
)

const recallFirst = "remove evictAbove and evictAfter from the class, and wait for the event ColdDataRecalled on " +
	"each of its Volumes; or delete those Volumes"

// keepColdBucket refuses to delete a VolumeClass, or to change its bucket's URL, while a Volume has
// cold data in that bucket.
func (h updates) keepColdBucket(ctx context.Context, req admission.Request, r *updateCheck) error {
	volumes, err := listVolumes(ctx, h.classes.cached, "")
	old, _ := webhook.ParseClass(req.OldObject.Raw)
	i := slices.IndexFunc(volumes, func(o v1alpha1.VolumeObject) bool {
		cold := o.Status.Cold
		return cold.Bound() && cold.Class == old.Name && cold.Bucket == old.Bucket.URL
	})
	if err != nil || i < 0 {
		return err
	}
	name := volumes[i].Namespace + "/" + volumes[i].Name
	if len(req.Object.Raw) == 0 {
		r.refuse("metadata.name", old.Name, "cannot be deleted, because its bucket holds cold data of Volume "+name,
			"deleting a class without cold data", recallFirst)
	} else if now, _ := webhook.ParseClass(req.Object.Raw); now.Bucket.URL != old.Bucket.URL {
		r.refuse("spec.bucket.url", now.Bucket.URL, "is not the bucket that holds cold data of Volume "+name,
			old.Bucket.URL, "create a class with another name for new volumes; or first "+recallFirst)
	}
	return nil
}
