package claims

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// recoverEarlier gives an unbound claim the Volume that a claim of its name had before etcd was lost, or
// makes it wait until that Volume is adopted. It returns false if the claim needs a new Volume.
func (p *pass) recoverEarlier(c *corev1.PersistentVolumeClaim, sc *storagev1.StorageClass) bool {
	var adopted []*v1alpha1.VolumeObject
	var names []string
	for _, o := range p.awaitingClaims[c.Namespace+"/"+c.Name] {
		if uid := o.Labels[pvc.LabelUID]; uid == string(c.UID) || uid == "" && len(p.naming[pvc.HandleOf(o).String()]) == 0 {
			adopted, names = append(adopted, o), append(names, o.Name)
		}
	}
	for _, s := range p.stranded() {
		if s.Claim == c.Name && s.Blocks(p.Namespaces[c.Namespace]) {
			p.warn(c, volume.ReasonStranded, "%s", s.Advice())
			return true
		}
	}
	switch len(adopted) {
	case 0:
		return p.awaitsContacts()
	case 1:
		p.bindAdopted(adopted[0], c, sc)
	default:
		p.warn(c, "ProvisioningFailed", "the adopted Volumes %s all had a claim with this name; fix: for each that the "+
			"claim should not get, run kubectl -n %s annotate volumes.remora.dev NAME %s-",
			strings.Join(names, ", "), c.Namespace, volume.AnnotationAwaitsClaim)
	}
	return true
}

func (p *pass) bindAdopted(o *v1alpha1.VolumeObject, c *corev1.PersistentVolumeClaim, sc *storagev1.StorageClass) {
	switch request := c.Spec.Resources.Requests.Storage(); {
	case len(p.naming[pvc.HandleOf(o).String()]) > 0: // Kubernetes is about to bind the claim
	case request.CmpInt64(o.Spec.Size) > 0 || pvc.Raw(&c.Spec) != o.Raw():
		p.warn(c, "ProvisioningFailed", "the claim does not fit the adopted Volume %s; allowed: volumeMode %s, and a request "+
			"of at most %s; fix: recreate the claim, and grow it afterward", o.Name, *pvc.ModeOf(o), v1alpha1.FormatSize(o.Spec.Size))
	case o.Labels[pvc.LabelUID] == "":
		o = o.DeepCopy()
		p.assign(o, c)
		volume.Store(o, o.Volume(), p.Now)
		p.do(rules.Update, o, "VolumeAssigned", "the volume now belongs to claim %s", c.Name)
	default:
		policy := *cmp.Or(sc.ReclaimPolicy, new(corev1.PersistentVolumeReclaimDelete))
		p.do(rules.Create, pvc.NewPersistentVolume(nameFor(c), o, c, policy), "ProvisioningSucceeded",
			"bound the adopted Volume %s to claim %s/%s", o.Name, c.Namespace, c.Name)
	}
}
