package claims

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/quantity"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// ReasonResizeFailed is the reason of the event that refuses a larger size.
const ReasonResizeFailed = "VolumeResizeFailed"

// growOnRequest takes the next step for the annotation v1alpha1.AnnotationSize of a Volume.
func (p *pass) growOnRequest(o *v1alpha1.VolumeObject, request string) {
	size, err := p.requestedSize(o, request)
	if err == nil && size > o.Spec.Size {
		var admitted bool
		if admitted, _, err = p.reserve(o.Namespace, o.Name, size); !admitted && err == nil {
			return
		}
	}
	o = o.DeepCopy()
	if delete(o.Annotations, v1alpha1.AnnotationSize); err != nil {
		p.do(rules.Update, o, ReasonResizeFailed, "%v", err)
		p.actions[len(p.actions)-1].Warning = true
		return
	}
	v := o.Volume()
	v.Size = size
	volume.Store(o, v, p.Now)
	p.do(rules.Update, o, "Resizing", "growing the volume to %s", v1alpha1.FormatSize(size))
}

// requestedSize returns the size in a request, unless the volume cannot have it.
func (p *pass) requestedSize(o *v1alpha1.VolumeObject, request string) (int64, error) {
	parsed, err := quantity.Parse(request)
	size := spec.RequestedBytes(parsed)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s %.64q is not a size; fix: write, for example, 20Gi", v1alpha1.AnnotationSize, request)
	case o.Spec.Claim != "":
		return 0, fmt.Errorf("the volume belongs to claim %s; fix: raise the claim's request", o.Spec.Claim)
	case size < o.Spec.Size:
		return 0, fmt.Errorf("a volume cannot shrink to %s; allowed: %s or more", request, v1alpha1.FormatSize(o.Spec.Size))
	case size == o.Spec.Size:
		return size, nil
	}
	return size, cmp.Or(spec.CheckExpansion(o, parsed, p.VolumeClasses), p.CheckGrowth(o, size))
}

// bindOnRequest takes the next step for an unbound claim with the annotation v1alpha1.AnnotationVolume.
func (p *pass) bindOnRequest(c *corev1.PersistentVolumeClaim, name string) {
	o := p.volumes[c.Namespace+"/"+name]
	if o == nil {
		p.warn(c, "ProvisioningFailed", "%s %.253q: the namespace has no such Volume; fix: recreate the claim with a name from "+
			"kubectl remora status, or without the annotation to start empty", v1alpha1.AnnotationVolume, name)
		return
	}
	err, existing := CheckClaimable(o), p.naming[pvc.HandleOf(o).String()]
	if c.Spec.Resources.Requests.Storage().CmpInt64(o.Spec.Size) > 0 || pvc.Raw(&c.Spec) != o.Raw() || o.Shared() && !pvc.Shared(&c.Spec) {
		err = fmt.Errorf("the claim does not fit Volume %s; fix: recreate it with kubectl remora claim", o.Name)
	}
	for _, pv := range existing {
		if holder := p.claimOf(pv); holder == c {
			return // Kubernetes is about to bind the claim
		} else if holder != nil || pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.Namespace != c.Namespace {
			err = cmp.Or(err, fmt.Errorf("volume %s belongs to another claim; fix: use that claim", o.Name))
		}
		err = cmp.Or(err, CheckRetained(o, pv))
	}
	bound := pvc.NewPersistentVolume("remora-"+o.ID(), o, c, corev1.PersistentVolumeReclaimRetain)
	switch {
	case err != nil:
		p.warn(c, "ProvisioningFailed", "%v", err)
	case len(existing) == 0:
		p.write(rules.Create, bound)
	default:
		pv := existing[0].DeepCopy()
		pv.Spec = bound.Spec
		p.write(rules.Update, pv)
	}
}

// CheckClaimable returns an error if a Volume cannot be bound to a new claim.
func CheckClaimable(o *v1alpha1.VolumeObject) error {
	switch {
	case o.DeletionTimestamp != nil || o.Status.Phase == v1alpha1.VolumeDeleted:
		return fmt.Errorf("volume %s is deleted", o.Name)
	case rules.EngineLocal(o):
		return fmt.Errorf("volume %s has engine local, which does not support claims; fix: copy its files to a new claim", o.Name)
	case o.Status.Phase != v1alpha1.VolumeReady && o.Spec.Claim == "":
		return fmt.Errorf("volume %s has no data yet; fix: create an ordinary claim instead", o.Name)
	}
	return nil
}

// CheckRetained returns an error if the PersistentVolume of a Volume could delete it.
func CheckRetained(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume) error {
	if pv.DeletionTimestamp != nil || pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		return fmt.Errorf("volume %s has PersistentVolume %s, which is being deleted or has the reclaim policy Delete", o.Name, pv.Name)
	}
	return nil
}
