package claims

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// LabelSourceDropped marks a claim whose dataSourceRef the API server has discarded. The label exists
// only in the controller's cache.
const LabelSourceDropped = v1alpha1.Group + "/source-dropped"

// SourceDropped reports whether an unbound claim was submitted with a dataSourceRef that it does not
// have. Without the feature gate CrossNamespaceVolumeDataSource, the API server silently discards a
// reference to another namespace, and only the managed fields still show it.
func SourceDropped(c *corev1.PersistentVolumeClaim) bool {
	return c.Spec.VolumeName == "" && c.Spec.DataSourceRef == nil && !volume.Restored(c) &&
		slices.ContainsFunc(c.ManagedFields, func(e metav1.ManagedFieldsEntry) bool {
			text, _ := json.Marshal(e.FieldsV1)                    // the API server has produced the value
			if e.Operation == metav1.ManagedFieldsOperationApply { // also lists fields that were applied as null
				return bytes.Contains(text, []byte(`"f:dataSourceRef":{"`))
			}
			return bytes.Contains(text, []byte(`"f:dataSource`))
		})
}

// sourceOf validates the dataSource of a claim, as far as that needs no other object. The result is
// zero for a claim without one.
func sourceOf(c *corev1.PersistentVolumeClaim, v spec.Volume) (source v1alpha1.SourceStatus, problems []spec.Problem) {
	bad := func(key, value, what, allowed, fix string) {
		problems = append(problems, spec.Problem{Key: key, Value: value, HasValue: value != "", What: what, Allowed: allowed,
			Fix: "recreate the claim " + fix})
	}
	const kinds = "a PersistentVolumeClaim, or a VolumeSnapshot with apiGroup snapshot.storage.k8s.io"
	ref, namespace := c.Spec.DataSourceRef, c.Annotations[v1alpha1.AnnotationSourceNamespace]
	switch {
	case ref != nil:
	case metav1.HasLabel(c.ObjectMeta, LabelSourceDropped):
		bad("spec.dataSource", "", "was discarded by the API server", kinds, "with such a dataSource; name another "+
			"namespace in the annotation "+v1alpha1.AnnotationSourceNamespace)
	case namespace != "" && !volume.Restored(c):
		bad(v1alpha1.AnnotationSourceNamespace, namespace, "needs a dataSource", kinds, "with spec.dataSource")
	case pvc.ReadOnly(&c.Spec):
		bad("spec.accessModes", string(corev1.ReadOnlyMany), "needs a dataSource", kinds, "with spec.dataSource")
	}
	if ref == nil {
		return source, problems
	}
	source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceKind(ref.Kind), Name: ref.Name, Node: c.Annotations[annotationSelectedNode],
		Namespace: cmp.Or(*cmp.Or(ref.Namespace, new("")), namespace, c.Namespace)}
	switch kind, value := *cmp.Or(ref.APIGroup, new(""))+"/"+ref.Kind, ref.Kind+"/"+ref.Name; {
	case kind != "/PersistentVolumeClaim" && kind != "snapshot.storage.k8s.io/VolumeSnapshot":
		bad("spec.dataSource", value, "is not supported", kinds, "with such a dataSource")
	case v.Bucket.From != "" && !volume.Restored(c):
		bad("spec.dataSource", value, "is combined with the annotation "+spec.Domain+"/"+spec.AttrFrom, "one of them", "without the other")
	case v.FSType != "" && !v.Raw() && pvc.ReadOnly(&c.Spec):
		bad("spec.accessModes", string(corev1.ReadOnlyMany), "is not supported in mode block", "mode filesystem", "with ReadWriteOnce")
	}
	// A backup tool replaces the dataSource with its own snapshot, but keeps the original annotations.
	if volume.Restored(c) && source.Kind == v1alpha1.SourceVolumeSnapshot && ref.Namespace == nil {
		source.Namespace = c.Namespace
	}
	return source, problems
}

// annotationSelectedNode is set by the scheduler on a claim with WaitForFirstConsumer.
const annotationSelectedNode = "volume.kubernetes.io/selected-node"

// hasData reports whether the first pod of a new Volume would find the data of its dataSource, if it
// has one.
func hasData(o *v1alpha1.VolumeObject) bool {
	a := volume.ActivityOf(o)
	if a.Is(volume.WithoutReplicas) { // it admits no pod before its promotion
		return !a.Is(volume.Following)
	}
	only, wanted := volume.Bound(new(o.Volume())), a.Origin.Node
	// The selected node may have been lost, and with it the reason to wait for a replica there.
	return !a.Is(volume.AwaitingData) && (volume.Pins(o) == "" || only == "" || only == wanted || !slices.Contains(o.Status.Nodes, wanted))
}

// checkStandby validates the annotation that makes a claim a standby.
func checkStandby(c *corev1.PersistentVolumeClaim, v spec.Volume, source v1alpha1.SourceStatus) []spec.Problem {
	of, given := c.Annotations[v1alpha1.AnnotationStandbyOf]
	p := spec.Problem{Key: v1alpha1.AnnotationStandbyOf, Value: of, HasValue: true}
	switch {
	case !given:
		return nil
	case len(validation.IsDNS1123Subdomain(of)) > 0:
		p.What, p.Allowed, p.Fix = "is not a name", "the name of a claim at the active site, or a volume ID", "use, for example, data-db-0"
	case source.Kind != "" || v.Bucket.From != "":
		p.What, p.Allowed, p.Fix = "is combined with a dataSource or a restore", "one of them", "recreate the claim without the other"
	case !v.Standby.Enabled || v.Bucket.Class == "":
		p.What, p.Allowed = "is set, but class "+v.Class+" cannot have standbys", "a class with spec.bucket, spec.ship and spec.standby"
		p.Fix = "use the same class as at the active site"
	default:
		return nil
	}
	return []spec.Problem{p}
}

// lacksData reports whether a pod would find a Volume empty, although it is not meant to be.
func lacksData(o *v1alpha1.VolumeObject) bool { return volume.ActivityOf(o).Is(volume.AwaitingData) }
