package claims

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// expand takes the next step in growing a claim: the condition Resizing, the Volume, the claim's
// capacity once the file system has grown, and the PV's capacity. The PV comes last, because the
// kubelet tries to expand a volume whose PV is larger than its claim.
func (p *pass) expand(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
	request, capacity := *c.Spec.Resources.Requests.Storage(), c.Status.Capacity.Storage()
	resizing := slices.ContainsFunc(c.Status.Conditions, isResizing)
	size := spec.RequestedBytes(request)
	if o.Raw() {
		size = spec.DeviceSize(size)
	}
	switch problem := spec.CheckExpansion(o, request, p.VolumeClasses); {
	case c.Status.Phase != corev1.ClaimBound:
	case pv.Spec.Capacity.Storage().Cmp(*capacity) < 0:
		pv = pv.DeepCopy()
		pv.Spec.Capacity = c.Status.Capacity
		p.write(rules.Update, pv)
	case problem != nil:
		p.warn(c, ReasonResizeFailed, "%v", problem)
	case request.Cmp(*capacity) <= 0:
	case size > o.Spec.Size && !p.mayGrow(o, c, size):
	case !resizing || c.Status.AllocatedResources != nil && c.Status.AllocatedResources.Storage().Cmp(request) < 0:
		// A ResourceQuota charges the allocated size, even if the request is lowered after the Volume has
		// grown. Before Kubernetes 1.32, the API server drops that field.
		c = c.DeepCopy()
		c.Status.AllocatedResources = pvc.Storage(max(size, o.Spec.Size))
		c.Status.Conditions = append(slices.DeleteFunc(c.Status.Conditions, isResizing), corev1.PersistentVolumeClaimCondition{
			Type: corev1.PersistentVolumeClaimResizing, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(p.Now)})
		p.do(rules.UpdateStatus, c, "Resizing", "growing Volume %s to %s", o.Name, &request)
	case size > o.Spec.Size:
		o = o.DeepCopy()
		v := o.Volume()
		v.Size = size
		volume.Store(o, v, p.Now)
		p.write(rules.Update, o)
	case p.hasGrown(o):
		c = c.DeepCopy()
		c.Status.Capacity, c.Status.Conditions = pvc.Storage(o.Spec.Size), slices.DeleteFunc(c.Status.Conditions, isResizing)
		c.Status.AllocatedResources = c.Status.Capacity
		p.do(rules.UpdateStatus, c, "VolumeResizeSuccessful", "the volume has grown to %s", v1alpha1.FormatSize(o.Spec.Size))
	}
}

func (p *pass) mayGrow(o *v1alpha1.VolumeObject, c *corev1.PersistentVolumeClaim, size int64) bool {
	if err := p.CheckGrowth(o, size); err != nil {
		p.warn(c, ReasonResizeFailed, "%v", err)
		return false
	}
	return p.admit(c, o.Name, size, ReasonResizeFailed)
}

func isResizing(c corev1.PersistentVolumeClaimCondition) bool {
	return c.Type == corev1.PersistentVolumeClaimResizing
}

// hasGrown reports whether applications can use a Volume's whole size. A volume without pods grows
// before the next one starts.
func (p *pass) hasGrown(o *v1alpha1.VolumeObject) bool {
	return !p.InUse(o) || slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool {
		return m.Node == o.Status.OwnerNode && p.Replica(o, m).Size >= o.Spec.Size
	})
}
