package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
)

// mistypedBucket does not exist.
const mistypedBucket = "s3://mistyped"

// changeBucket gives one class another bucket, or none.
func (w *world) changeBucket() bool {
	return w.editSomeClass(func(class *v1alpha1.VolumeClass) {
		if w.setBucket(class, oneOf(w, firstBucket, secondBucket, "", "")); class.Status.Bucket.URL != "" && w.chance(10) {
			w.setBucket(class, mistypedBucket)
			w.after(w.stepDuration(), w.correctBuckets)
		}
	})
}

// moveClasses gives all classes that have a bucket the same one.
func (w *world) moveClasses() (changed bool) {
	url := oneOf(w, firstBucket, secondBucket, secondBucket)
	for old := range each[*v1alpha1.VolumeClass](w.api.objects) {
		if next := copyOf(old); old.Spec.Bucket.URL != "" && old.Spec.Bucket.URL != url {
			next.Spec.Bucket.URL = url
			changed = w.applyClass(old, next) || changed
		}
	}
	return changed
}

// correctBuckets undoes the mistyped changes.
func (w *world) correctBuckets() {
	for old := range each[*v1alpha1.VolumeClass](w.api.objects) {
		if next := copyOf(old); old.Spec.Bucket.URL == mistypedBucket {
			next.Spec.Bucket.URL = old.Status.Bucket.URL
			w.applyClass(old, next)
		}
	}
}

// urlOf returns the URL of the bucket that a class uses.
func urlOf(s store, class string) string {
	if c := find[*v1alpha1.VolumeClass](s, "", class); c != nil {
		return c.Status.Bucket.InUse(c.Spec.Bucket).URL
	}
	return ""
}

// resolve returns the bucket to which a keeper would relay a request.
func (w *world) resolve(namespace string, ref volume.BucketRef) (*tenantBucket, error) {
	url, err := w.resolveURL(ref)
	if err != nil {
		return nil, err
	}
	return w.bucket(url, namespace), nil
}

func (w *world) resolveURL(ref volume.BucketRef) (string, error) {
	if class := w.class(ref.Class()); class != nil {
		if b, ok := ref.Resolve(class.Spec.Bucket, class.Status.Bucket); ok && b.URL != "" && b.URL != mistypedBucket {
			return b.URL, nil
		}
	}
	return "", fmt.Errorf("%w: class %s does not name the bucket", bucket.ErrNoBucket, ref.Class())
}

// isPaused reports whether keepers refuse a write.
func (w *world) isPaused(ref volume.BucketRef) bool {
	class := w.class(ref.Class())
	return class != nil && class.Status.Bucket.Paused && !ref.Direct()
}

// follow returns where a class reads a snapshot that was stored before the class moved.
func (w *world) follow(class string, ref snapshotRef) (_ snapshotRef, err error) {
	ref.in, err = w.resolve(ref.in.namespace, volume.ColdBucket(v1alpha1.ColdStatus{Class: class, Bucket: ref.in.url}))
	return ref, err
}

// noteMove is called when the controller has changed the status of a class.
func (w *world) noteMove(was, is v1alpha1.BucketStatus) {
	if was.URL == "" || is.URL == "" || was.URL == is.URL {
		return
	}
	w.count("outcome: a class moves to another bucket")
	w.promises.abandoned[was.URL] = true
	for _, c := range w.admin.lost { // the copy lacks the catalog too
		if c.in.url == was.URL {
			if c.in = w.bucket(is.URL, c.in.namespace); c.in.objects.Object(c.volume.Catalogue()) == nil && c.in.inventory().Volume(c.volume) != nil {
				w.admin.lost = append(w.admin.lost, c)
			}
		}
	}
	for _, c := range w.admin.held {
		if c.in.url == was.URL {
			if c.in = w.bucket(is.URL, c.in.namespace); c.in.objects.Object(c.volume.Catalogue()) != nil {
				w.admin.held = append(w.admin.held, c)
			}
		}
	}
	var unlisted []snapshotRef
	for ref := range w.promises.unlisted { // the order has no effect
		unlisted = append(unlisted, ref)
	}
	for _, ref := range unlisted {
		for _, b := range w.buckets {
			w.promises.unlisted[snapshotRef{b, ref.volume, ref.number}] = true
		}
	}
}

func (c *incarnation) listTenants(ctx context.Context, ref volume.BucketRef) (names []string, _ error) {
	if err := c.await(ctx, "tenants", 0); err != nil {
		return nil, err
	}
	url, err := c.w.resolveURL(ref)
	for _, b := range c.w.buckets {
		if b.url == url && len(b.objects.Keys()) > 0 {
			names = append(names, b.namespace)
		}
	}
	slices.Sort(names)
	return names, err
}

// refreshKeeper has no work, because the simulated keepers cache no class.
func (c *incarnation) refreshKeeper(ctx context.Context, node, class string) (paused bool, _ error) {
	if err := c.await(ctx, "refresh "+node+class, 0); err != nil {
		return false, err
	}
	return c.w.isPaused(volume.BucketRef(class)), nil
}

func (w *world) awaitMoves() {
	w.eventually(10*time.Minute, func() {}, property{"a class moves to its new bucket", (*world).checkMoved})
}

// checkMoved checks that a class has left its previous bucket, or says why not.
func (w *world) checkMoved() error {
	for c := range each[*v1alpha1.VolumeClass](w.api.objects) {
		if s := c.Status.Bucket; s.Paused || s.Leaving(c.Spec.Bucket) && s.Move.Problem == "" {
			return fmt.Errorf("class %s is still moving: %+v", c.Name, s)
		}
	}
	return nil
}
