package claims

import (
	"reflect"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// attributesOf returns the name of a claim's VolumeAttributesClass, or "" if it has none.
func attributesOf(c *corev1.PersistentVolumeClaim) string {
	if name := c.Spec.VolumeAttributesClassName; name != nil {
		return *name
	}
	return ""
}

// limitsOf returns the I/O limits in a claim's VolumeAttributesClass.
func (p *pass) limitsOf(c *corev1.PersistentVolumeClaim) (v1alpha1.IOLimits, []spec.Problem) {
	name := attributesOf(c)
	problem := spec.Problem{Key: "spec.volumeAttributesClassName", Value: name, HasValue: true,
		Allowed: "VolumeAttributesClasses with driverName " + pvc.Driver}
	switch class := p.AttributesClasses[name]; {
	case name == "":
		return v1alpha1.IOLimits{}, nil
	case class == nil:
		problem.What, problem.Fix = "does not exist", "create it (Kubernetes 1.34 or newer), or choose another"
	case class.DriverName != pvc.Driver:
		problem.What, problem.Fix = "belongs to the driver "+class.DriverName, "choose another"
	default:
		return spec.ParseLimits("VolumeAttributesClass "+name+": parameters.", class.Parameters)
	}
	return v1alpha1.IOLimits{}, []spec.Problem{problem}
}

// modify takes the next step in applying a claim's VolumeAttributesClass: the Volume, the PV, and then
// the claim's status. It reports whether it took one.
func (p *pass) modify(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) bool {
	if attributesOf(c) == "" && c.Status.ModifyVolumeStatus == nil {
		return false
	}
	limits, problems := p.limitsOf(c)
	name, next := attributesOf(c), c.DeepCopy()
	next.Status.ModifyVolumeStatus = nil
	switch {
	case name == "":
	case len(problems) > 0: // the volume keeps its limits
		p.warn(c, "VolumeModifyFailed", "%v", problems[0])
		next.Status.ModifyVolumeStatus = &corev1.ModifyVolumeStatus{TargetVolumeAttributesClassName: name,
			Status: corev1.PersistentVolumeClaimModifyVolumeInfeasible}
		if p.AttributesClasses[name] == nil {
			next.Status.ModifyVolumeStatus.Status = corev1.PersistentVolumeClaimModifyVolumePending
		}
	case o.Spec.Limits != limits:
		o = o.DeepCopy()
		o.Spec.Limits = limits
		p.write(rules.Update, o)
		return true
	case !reflect.DeepEqual(pv.Spec.VolumeAttributesClassName, &name):
		pv = pv.DeepCopy()
		pv.Spec.VolumeAttributesClassName = &name
		p.do(rules.Update, pv, "VolumeModifySuccessful", "the volume now has the I/O limits of VolumeAttributesClass %s", name)
		return true
	default:
		next.Status.CurrentVolumeAttributesClassName = &name
	}
	if c.Status.Phase != corev1.ClaimBound || reflect.DeepEqual(c.Status, next.Status) {
		return false
	}
	p.write(rules.UpdateStatus, next)
	return true
}
