package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// annotationProvisioner is set by Kubernetes once no existing PV matches a claim and, with
// WaitForFirstConsumer, a pod needs the claim.
const annotationProvisioner = "volume.kubernetes.io/storage-provisioner"

func nameFor(c *corev1.PersistentVolumeClaim) string { return "pvc-" + string(c.UID) }

// provision takes the next step for an unbound claim. It reports problems even before the claim has
// a pod.
func (p *pass) provision(c *corev1.PersistentVolumeClaim) {
	i := slices.IndexFunc(p.StorageClasses, func(sc *storagev1.StorageClass) bool { return sc.Name == pvc.Class(c) })
	if i < 0 || p.pvs[nameFor(c)] != nil || p.Namespaces[c.Namespace] == nil {
		return
	} else if name, given := c.Annotations[v1alpha1.AnnotationVolume]; given {
		p.bindOnRequest(c, name)
		return
	} else if ref := c.Spec.DataSourceRef; hasPopulator(c) {
		p.do(rules.Notify, c, "AwaitingPopulator", "waiting for the volume populator of %s.%s to fill the claim", ref.Kind, *ref.APIGroup)
		return
	} else if awaitsDataMover(c) {
		p.do(rules.Notify, c, "AwaitingPopulator", "waiting for Velero's data mover to fill a volume and bind it to the claim")
		return
	}
	sc := p.StorageClasses[i]
	settings := spec.ClaimSettings{Parameters: sc.Parameters, Annotations: c.Annotations, Raw: pvc.Raw(&c.Spec),
		Size: spec.RequestedBytes(*c.Spec.Resources.Requests.Storage())}
	v, problems := settings.Volume("claim", p.VolumeClasses, p.DefaultClass)
	limits, ofLimits := p.limitsOf(c)
	source, ofSource := sourceOf(c, v)
	problems = slices.Concat(unsupported(c, sc), problems, ofLimits, ofSource, checkStandby(c, v, source))
	standbyOf, standby := c.Annotations[v1alpha1.AnnotationStandbyOf]
	if source.Kind != "" {
		v.Bucket.From = ""
	}
	class := p.VolumeClasses[v.Class]
	switch o := p.volumes[c.Namespace+"/"+nameFor(c)]; {
	case len(problems) > 0:
		for _, problem := range problems {
			p.warn(c, "ProvisioningFailed", "StorageClass %s: %v", sc.Name, problem)
		}
	case !p.optedIn(c.Namespace):
		p.warn(c, "NotOptedIn", "namespace %s has not opted in, so its pods would get no sidecar to serve the "+
			"claim; fix: kubectl label namespace %[1]s %s/injection=enabled", c.Namespace, spec.Domain)
	case o == nil && class.CheckNamespace(c.Namespace) != nil:
		p.warn(c, "ProvisioningFailed", "StorageClass %s: %v", sc.Name, class.CheckNamespace(c.Namespace))
	case o == nil && v.Mode == spec.ModeBlock && class.CheckBlock(c.Namespace) != nil && len(p.awaitingClaims[c.Namespace+"/"+c.Name]) == 0:
		p.warn(c, "ProvisioningFailed", "StorageClass %s: %v", sc.Name, class.CheckBlock(c.Namespace))
	case c.Namespace == v1alpha1.LocalBucketName && class.Bucket.URL == v1alpha1.LocalBucketURL:
		p.warn(c, "ProvisioningFailed", "StorageClass %s has VolumeClass %s, which uses the local bucket, so the bucket would "+
			"depend on itself; fix: unset the Helm value localBucket.storageClass, and delete this claim", sc.Name, v.Class)
	case c.Annotations[annotationProvisioner] != pvc.Driver && !standby: // a standby follows without a pod
	case o == nil && p.recoverEarlier(c, sc):
	case o == nil && v.Bucket.From != "" && v.Bucket.Class == "":
		p.warn(c, "ProvisioningFailed", "annotation %s/%s: %q: class %s has no bucket to restore from; fix: add spec.bucket "+
			"to the class, or use the class that the snapshot was taken with", spec.Domain, spec.AttrFrom, v.Bucket.From, v.Class)
	case o == nil && v.Bucket.From == "" && source.Kind == "" && !standby && p.awaitsData(c):
		p.warn(c, volume.ReasonRestoredWithoutData, "a backup tool restored the claim, but not its data; fix: annotate the "+
			"claim with %s/from=@latest to restore a snapshot, and delete its pod. To recover the deleted volume or to start empty, see "+
			"docs/backup/velero.md", spec.Domain)
	case o == nil:
		if p.admit(c, nameFor(c), v.Size, "ProvisioningFailed") {
			o = p.newVolume(c, v, source, sc.Parameters[spec.ParameterKeepFor])
			if o.Spec.Limits = limits; pvc.Shared(&c.Spec) && sc.Parameters[spec.ParameterSharing] == spec.SharingCluster {
				o.Spec.Sharing = v1alpha1.SharingCluster
			}
			if standby {
				volume.ImportStandby(o, standbyOf)
			}
			rules.Introduce(o, p.Now)
			p.write(rules.Create, o)
		}
	case o.DeletionTimestamp == nil && volume.FollowsOther(o, standbyOf):
		p.write(rules.Delete, o) // the annotation was corrected
	case o.DeletionTimestamp == nil && o.Labels[pvc.LabelUID] == "": // it was undeleted
		o = o.DeepCopy()
		p.assign(o, c)
		p.write(rules.Update, o)
	case o.DeletionTimestamp == nil && o.Labels[pvc.LabelUID] == string(c.UID) && hasData(o):
		policy := *cmp.Or(sc.ReclaimPolicy, new(corev1.PersistentVolumeReclaimDelete))
		p.do(rules.Create, pvc.NewPersistentVolume(o.Name, o, c, policy), "ProvisioningSucceeded",
			"created Volume %s of class %s for claim %s/%s", o.Name, o.Spec.Class, c.Namespace, c.Name)
	}
}

// awaitsData reports whether an unbound claim comes from a backup, and nothing would fill its volume.
func (p *pass) awaitsData(c *corev1.PersistentVolumeClaim) bool {
	restored := volume.Restored(c) || slices.ContainsFunc(p.Volumes, func(o *v1alpha1.VolumeObject) bool {
		return o.Spec.Claim == c.Name && o.Namespace == c.Namespace && volume.IsPlaceholder(o)
	})
	if !restored || filledByDataMover(c) {
		return false
	}
	for _, pod := range p.Pods {
		for _, use := range pvc.Uses(pod) {
			if pod.Namespace == c.Namespace && use.Claim == c.Name && volume.FilledByBackupTool(pod, use.Volume) {
				return false
			}
		}
	}
	return true
}

// hasPopulator reports whether another controller fills the claim. Such a controller creates a
// temporary claim, and then binds its PV to this one.
func hasPopulator(c *corev1.PersistentVolumeClaim) bool {
	ref := c.Spec.DataSourceRef
	return ref != nil && ref.APIGroup != nil && *ref.APIGroup != "" && *ref.APIGroup != "snapshot.storage.k8s.io"
}

// unsupported returns the Kubernetes fields of a claim and its StorageClass that Remora cannot honor.
func unsupported(c *corev1.PersistentVolumeClaim, sc *storagev1.StorageClass) (problems []spec.Problem) {
	bad := func(key, value, allowed, fix string) {
		problems = append(problems, spec.Problem{Key: key, Value: value, HasValue: value != "",
			What: "is not supported", Allowed: allowed, Fix: fix})
	}
	const recreate = "recreate the claim "
	if len(sc.MountOptions) > 0 {
		bad("mountOptions", strings.Join(sc.MountOptions, ","), "none", "recreate the StorageClass without mountOptions")
	}
	if len(sc.AllowedTopologies) > 0 {
		bad("allowedTopologies", "", "none", "recreate the StorageClass without it, and set nodeSelector in a VolumeClass")
	}
	if pvc.Shared(&c.Spec) && sc.Parameters[spec.ParameterSharing] == "" {
		bad("spec.accessModes", string(corev1.ReadWriteMany), "ReadWriteOnce, ReadWriteOncePod, ReadOnlyMany",
			recreate+"with the StorageClass remora-shared, or another that has the parameter sharing: cluster or node")
	}
	if pvc.ReadOnly(&c.Spec) && len(c.Spec.AccessModes) > 1 {
		bad("spec.accessModes", fmt.Sprint(c.Spec.AccessModes), "ReadOnlyMany alone, because it shows a snapshot", recreate+"with one mode")
	}
	if c.Spec.Selector != nil {
		bad("spec.selector", metav1.FormatLabelSelector(c.Spec.Selector), "no selector",
			recreate+"without it; to use an existing Volume, run kubectl remora claim")
	}
	return problems
}

// newVolume returns the Volume for a claim. It has no nodes until its first pod mounts it.
func (p *pass) newVolume(c *corev1.PersistentVolumeClaim, v spec.Volume, source v1alpha1.SourceStatus, keepFor string) *v1alpha1.VolumeObject {
	o := volume.NewObject(c.Namespace, nameFor(c), v.Class, v.Size, v.Replicas)
	o.Spec.FS, o.Spec.From, o.Spec.KeepFor = v.FSType, v.Bucket.From, keepFor
	if owner := metav1.GetControllerOf(c); keepFor == "" && owner != nil && owner.APIVersion == "v1" && owner.Kind == "Pod" {
		o.Spec.KeepFor = "0s" // a generic ephemeral volume
	}
	o.Spec.ReadOnly = pvc.ReadOnly(&c.Spec)
	volume.SetSource(o, source)
	if o.Spec.From == "" && source.Kind == "" { // a restored volume gets its other replicas after the restore
		o.Status.Replicas = o.Spec.Replicas
	}
	p.assign(o, c)
	return o
}

// abandonedAfter is how long the Volume of a deleted claim waits for a PV that the cache may not show
// yet.
const abandonedAfter = time.Minute

// deleteAbandoned deletes the Volumes of claims that were deleted, or bound elsewhere, before they
// got their PV. It never deletes a Volume that a pod has used, or that was undeleted.
func (p *pass) deleteAbandoned() {
	for _, o := range p.Volumes {
		a := volume.ActivityOf(o)
		unused := o.Spec.Claim != "" && !o.HadPod() && (o.Status.Phase == v1alpha1.VolumePending || a.Origin.Local)
		if !unused || o.DeletionTimestamp != nil || len(p.naming[pvc.HandleOf(o).String()]) > 0 ||
			p.Now.Sub(o.CreationTimestamp.Time) < abandonedAfter && !a.Is(volume.Following) {
			continue
		}
		if volume.IsRevived(o) && !volume.IsPlaceholder(o) {
			continue
		}
		c := p.claims[o.Namespace+"/"+o.Spec.Claim]
		if volume.IsPlaceholder(o) && (c == nil || c.Spec.VolumeName == "") {
			continue // see awaitsData
		}
		if c == nil || nameFor(c) != o.Name || cmp.Or(c.Spec.VolumeName, o.Name) != o.Name {
			p.write(rules.Delete, o)
		}
	}
}
