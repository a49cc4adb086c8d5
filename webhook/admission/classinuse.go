package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/liveneeds"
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
		objects, err := liveneeds.ReadWithSnapshots(ctx, h.classes.live)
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

// storedClass has the fields of a VolumeClass that tell where its data is.
type storedClass struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct{ Bucket v1alpha1.BucketSpec }
	Status            struct{ Bucket v1alpha1.BucketStatus }
}

func parseStored(raw runtime.RawExtension) (c storedClass) {
	_ = json.Unmarshal(raw.Raw, &c) // webhook.ParseClass reports an invalid class
	return c
}

// url returns the URL of the bucket that the class uses.
func (c storedClass) url() string { return c.Status.Bucket.InUse(c.Spec.Bucket).URL }

// onlyCopy returns what could no longer be reached without the class's bucket, and how to release it. data is
// empty if there is nothing. leave lists the uses that the administrator has given up.
func (c storedClass) onlyCopy(set *needs.Set, leave ...needs.Use) (data, fix string) {
	find := func(use needs.Use) (needs.Class, bool) {
		need, found := set.Class(c.Name, c.url(), use, c.Status.Bucket.Former...)
		return need, found && !slices.Contains(leave, use)
	}
	if need, ok := find(needs.UseColdData); ok {
		return "cold data of " + need.By.String(), howToRecall(need)
	} else if need, ok := find(needs.UseSnapshot); ok {
		return "the snapshot of " + need.By.String(), need.By.Removal()
	} else if need, ok := find(needs.UseListing); ok {
		return need.By.String(), "delete the class's snapshots with kubectl remora snapshot delete; or, to leave them " +
			"in the bucket, set the annotation " + v1alpha1.AnnotationBucketMoved + " of the class to " + v1alpha1.NoBucket
	}
	return "", ""
}

// leaves returns the uses of its bucket that a class gives up when it changes to the one at url, or to none.
func (c storedClass) leaves(url string) []needs.Use {
	switch c.Annotations[v1alpha1.AnnotationBucketMoved] {
	case "":
	case url:
		return []needs.Use{needs.UseSnapshot, needs.UseListing}
	case v1alpha1.NoBucket:
		return []needs.Use{needs.UseListing}
	}
	return nil
}

// keepClass refuses to delete a VolumeClass that is still needed.
func (h updates) keepClass(ctx context.Context, req admission.Request, r *updateCheck) error {
	old := parseStored(req.OldObject)
	old.Name = req.Name
	set, objects, err := h.readNeeds(ctx)
	if err != nil {
		return err
	}
	refuse := func(why, fix string) {
		r.refuse("metadata.name", req.Name, "cannot be deleted, because "+why, "deleting a class that nothing needs", fix)
	}
	if data, fix := old.onlyCopy(set, old.leaves("")...); data != "" {
		refuse("its bucket holds "+data, fix)
	} else if need, ok := set.Class(req.Name, old.url(), needs.UseSettings); ok && !builtInServes(req.Name, objects) {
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

// keepBucket refuses to take a class's bucket away while data in that bucket is needed. The controller copies
// the data to another bucket, provided that status.bucket records where the data is.
func (h updates) keepBucket(ctx context.Context, req admission.Request, r *updateCheck) error {
	old, now := parseStored(req.OldObject), parseStored(req.Object)
	url, status := now.Spec.Bucket.URL, old.Status.Bucket
	if old.Name = req.Name; old.url() == "" || url == old.url() || url == old.Spec.Bucket.URL {
		return nil
	}
	if status.Leaving(now.Spec.Bucket) {
		if !status.Confirmed(now.Spec.Bucket, now.Annotations[v1alpha1.AnnotationBucketMoved]) {
			r.warn("spec.bucket: the class keeps using its previous bucket and Secret until its snapshots and cold data "+
				"are copied; to follow that, run kubectl remora snapshot move %s", req.Name)
		}
		return nil
	}
	set, _, err := h.readNeeds(ctx)
	if err != nil {
		return err
	}
	data, fix := old.onlyCopy(set, now.leaves(url)...)
	if url != "" {
		fix = "wait until the class is Ready, so that its data can be moved; or copy the bucket's objects, and set the " +
			"annotation " + v1alpha1.AnnotationBucketMoved + " of the class to the new URL; or " + fix
	}
	if data != "" {
		r.refuse("spec.bucket.url", url, "is not the bucket that holds "+data, old.url(), fix)
	}
	return nil
}

func howToRecall(need needs.Class) string {
	if need.By.Kind == needs.KindVolume {
		return recallFirst
	}
	return need.By.Removal()
}
