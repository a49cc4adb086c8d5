package simulation

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// The other site has no controller of its own. It changes the catalogs with the real promotion, upload
// and release, and stores each of its writes at once. Package standby simulates several controllers, logs
// and leases.

const otherCluster = "other-site"

// history is what the sites have done with a volume.
type history struct {
	// stored is the version that the next promotion must include.
	stored version
	// other is the volume at the other site, whose Group is that site's token. It is nil before a takeover.
	other *v1alpha1.VolumeObject
	epoch uint64 // of the other site's owner
	key   []byte
	// demotions is the last seen value of status.standby.demotions.
	demotions int
}

func (w *world) historyOf(id string) *history {
	if w.sites[id] == nil {
		w.sites[id] = &history{}
	}
	return w.sites[id]
}

// siteOf returns the site that a volume's catalog names, or nil.
func (w *world) siteOf(o *v1alpha1.VolumeObject) *pack.Site {
	if !w.standbys {
		return nil
	} else if c := w.bucket(firstBucket, o.Namespace).catalog(pack.Volume(o.ID())); c != nil {
		return c.Site
	}
	return nil
}

// isElsewhere reports whether only the other site may delete a snapshot.
func (r snapshotRef) isElsewhere() bool {
	c := r.in.catalog(r.volume)
	return c != nil && c.Site != nil && c.Site.Cluster == otherCluster
}

func (w *world) otherCatalog(h *history) *catalogue.Client {
	o := h.other
	return &catalogue.Client{Bucket: w.bucket(firstBucket, o.Namespace).direct, Volume: pack.Volume(o.ID()), Now: time.Now,
		Keys: sealKeys(h.key, o.Namespace), Writer: catalogue.Writer{SiteID: pack.SiteID{Token: o.Status.Group, Cluster: otherCluster}}}
}

// takeOverSomewhere prefers a volume that has been released.
func (w *world) takeOverSomewhere() bool {
	force := w.chance(40)
	o := pick(w, func(o *v1alpha1.VolumeObject) bool {
		s := w.siteOf(o)
		return o.Spec.Claim != "" && s != nil && (force || s.State == pack.SiteReleased)
	})
	return o != nil && w.takeOver(o)
}

// takeOver promotes a volume at the other site, with force if necessary.
func (w *world) takeOver(o *v1alpha1.VolumeObject) bool {
	h, was := w.historyOf(o.ID()), w.siteOf(o)
	key, err := w.storedKey(o.ID())
	if err != nil || was == nil || was.Cluster == otherCluster {
		return false
	}
	next := &history{other: o.DeepCopy(), key: key}
	next.other.Status.Group = volume.NewID()
	catalog, released := w.otherCatalog(next), was.State == pack.SiteReleased
	active, _, err := (&site.Promotion{Replaces: was.Token, Force: !released}).Step(w.ctx, catalog)
	if site.Refused(err) || errors.Is(err, catalogue.ErrNoSnapshot) { // a real volume keeps the base of its log
		return false
	}
	must(err)
	start := w.startOf(o)
	s, err := start.read()
	if want := cmp.Or(h.stored, w.promises.expectedIn(o)); err == nil && released {
		err = w.checkSnapshot(start, want)
	}
	if w.violate("a switchover loses nothing", err); err == nil {
		h.other, h.key, h.epoch, h.stored = next.other, key, uint64(active.Epoch)+1, s.version
	}
	w.log("the other site has %s", o.Name)
	w.count(map[bool]string{true: "outcome: a released volume is taken over", false: "outcome: a volume is taken by force"}[released])
	w.changed = true
	return true
}

// startOf returns the snapshot from which the next replica of a volume starts.
func (w *world) startOf(o *v1alpha1.VolumeObject) snapshotRef {
	ref := snapshotRef{in: w.bucket(firstBucket, o.Namespace), volume: pack.Volume(o.ID())}
	if c := ref.in.catalog(ref.volume); c != nil && c.Site != nil && c.Site.Start.Number != 0 {
		ref.number = c.Site.Start.Number
	} else if c != nil && c.Latest() != nil {
		ref.number = c.Latest().Number
	}
	return ref
}

// activeElsewhere returns the history of a volume that the other site may write to, or nil. o may be nil.
func (w *world) activeElsewhere(o *v1alpha1.VolumeObject) *history {
	if o != nil {
		if h := w.historyOf(o.ID()); h.other != nil && w.siteOf(o).Is(h.other.Status.Group, pack.SiteActive) {
			return h
		}
	}
	return nil
}

func (w *world) pickActiveElsewhere() *history {
	return w.activeElsewhere(pick(w, func(o *v1alpha1.VolumeObject) bool { return w.activeElsewhere(o) != nil }))
}

func (w *world) writeElsewhere() bool {
	h := w.pickActiveElsewhere()
	if h != nil {
		w.writeAtOtherSite(h)
	}
	return h != nil
}

func (w *world) writeAtOtherSite(h *history) {
	p, o := &w.promises, h.other
	p.writes = append(p.writes, write{parent: h.stored, size: gibibyte, volume: o.ID(), unrelated: true})
	h.stored, w.changed = version(len(p.writes)-1), true
	must(w.upload(o, w.otherCatalog(h), &frozenState{state: state{h.stored, h.epoch}, size: o.Spec.Size, time: time.Now()}))
	w.log("the other site writes version %d of %s", h.stored, o.Name)
}

func (w *world) releaseSomewhere() bool {
	h := w.pickActiveElsewhere()
	if h != nil {
		w.release(h)
	}
	return h != nil
}

func (w *world) release(h *history) {
	must(w.otherCatalog(h).Release(w.ctx, w.startOf(h.other).number))
	w.changed = true
}

// createStandby gives the other site a new volume, and this cluster a claim that follows it.
func (w *world) createStandby() bool {
	if w.isFull() {
		return false
	}
	w.followNewVolume(oneOf(w, w.admin.classes...).Name)
	return true
}

func (w *world) followNewVolume(class string) *corev1.PersistentVolumeClaim {
	claim := w.newClaim("shop", class, gibibyte)
	o := volume.NewObject(claim.Namespace, claim.Name, class, gibibyte, 1)
	if o.Status.ID = w.newName("foreign"); pvc.Raw(&claim.Spec) {
		o.Spec.FS = v1alpha1.FSNone
	} else if find[*storagev1.StorageClass](w.api.objects, "", class).Parameters[spec.AttrMode] == string(spec.ModeBlock) {
		o.Spec.FS = "ext4"
	}
	h := w.historyOf(o.ID())
	h.other, h.epoch, h.key = o, 1, make([]byte, 32)
	_, err := rand.Read(h.key)
	must(err)
	w.storeKeyWith(nil, o, h.key) // in place of the recovery key, which no key service protects
	w.promises.noteUse(o.ID(), class)
	catalog := w.otherCatalog(h)
	listed := inventory.Volume{Name: claim.Name, ID: catalog.Volume, KeyID: catalog.Keys.ID()}
	must((&inventory.Client{Bucket: catalog.Bucket, Tenant: o.Namespace,
		Key: func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return h.key, nil },
	}).Register(w.ctx, listed, w.admin.recoveryKey))
	w.writeAtOtherSite(h)
	must(catalog.Confirm(w.ctx, pack.SiteSettings{Size: gibibyte, FS: o.Spec.FS}))
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, v1alpha1.AnnotationStandbyOf, claim.Name)
	w.submit(claim, h.stored)
	return claim
}
