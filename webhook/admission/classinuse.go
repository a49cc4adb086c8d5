package admission

import (
	"context"
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const recallFirst = "remove evictAbove and evictAfter from the class, and wait for the event ColdDataRecalled on " +
	"each of its Volumes; or delete those Volumes"

// readNeeds returns what the cluster must keep. Only node mode has a controller, and with it tombstones
// and VolumeSnapshotContents.
func (h updates) readNeeds(ctx context.Context) (*needs.Set, needs.Objects, error) {
	if h.mode == webhook.Node {
		objects, err := needs.Read(ctx, h.classes.live, "")
		if err != nil {
			err = fmt.Errorf("find out what needs the class (the controller grants access to the tombstones when it starts): %w", err)
		}
		return needs.Derive(objects), objects, err
	}
	var objects needs.Objects
	volumes, err := listVolumes(ctx, h.classes.cached, "")
	for i := range volumes {
		objects.Volumes = append(objects.Volumes, &volumes[i])
	}
	return needs.Derive(objects), objects, err
}

// keepClass refuses to delete a VolumeClass that is still needed.
func (h updates) keepClass(ctx context.Context, req admission.Request, r *updateCheck) error {
	old, _ := webhook.ParseClass(req.OldObject.Raw)
	set, objects, err := h.readNeeds(ctx)
	if err != nil {
		return err
	}
	refuse := func(why, fix string) {
		r.refuse("metadata.name", req.Name, "cannot be deleted, because "+why, "deleting a class that nothing needs", fix)
	}
	if need, ok := set.Class(req.Name, old.Bucket.URL, needs.UseColdData); ok {
		refuse("its bucket holds cold data of "+need.By.String(), howToRecall(need))
	} else if need, ok := set.Class(req.Name, old.Bucket.URL, needs.UseSnapshot); ok {
		refuse("its bucket holds the snapshot of "+need.By.String(), need.By.Removal())
	} else if need, ok := set.Class(req.Name, old.Bucket.URL, needs.UseSettings); ok && !builtInServes(req.Name, objects) {
		refuse("no pod of "+need.By.String()+" could start without it",
			"move that Volume and its workload to another class; or, "+need.By.Removal())
	}
	return nil
}

// builtInServes reports whether a built-in class would take the place of the deleted class, and could
// open all of its Volumes.
func builtInServes(name string, objects needs.Objects) bool {
	class, exists := spec.BuiltIn()[name]
	for _, o := range objects.Volumes {
		if o.Spec.Class == name && (mismatch(class, o) != "" || o.Spec.Size > class.MaxSize) {
			return false
		}
	}
	return exists
}

// keepBucket refuses to change the URL of a class's bucket while data in that bucket is needed.
func (h updates) keepBucket(ctx context.Context, req admission.Request, r *updateCheck) error {
	old, _ := webhook.ParseClass(req.OldObject.Raw)
	now, _ := webhook.ParseClass(req.Object.Raw)
	if old.Bucket.URL == "" || now.Bucket.URL == old.Bucket.URL {
		return nil
	}
	set, _, err := h.readNeeds(ctx)
	if err != nil {
		return err
	}
	refuse := func(data, fix string) {
		r.refuse("spec.bucket.url", now.Bucket.URL, "is not the bucket that holds "+data, old.Bucket.URL,
			"create a class with another name for new volumes; or "+fix)
	}
	if need, ok := set.Class(req.Name, old.Bucket.URL, needs.UseColdData); ok {
		refuse("cold data of "+need.By.String(), howToRecall(need))
	} else if need, ok := set.Class(req.Name, old.Bucket.URL, needs.UseSnapshot); ok && !movedTo(req, now.Bucket.URL) {
		refuse("the snapshot of "+need.By.String(), need.By.Removal()+"; or copy the bucket's objects, and set the "+
			"annotation "+v1alpha1.AnnotationBucketMoved+" of the class to the new URL")
	}
	return nil
}

// movedTo reports whether the updated class confirms that its snapshots are in the bucket at url.
func movedTo(req admission.Request, url string) bool {
	var class metav1.PartialObjectMetadata
	err := json.Unmarshal(req.Object.Raw, &class)
	return err == nil && url != "" && class.Annotations[v1alpha1.AnnotationBucketMoved] == url
}

func howToRecall(need needs.Class) string {
	if need.By.Kind == needs.KindVolume {
		return recallFirst
	}
	return need.By.Removal()
}
