// Package pvc relates Volumes to PersistentVolumeClaims. A claim is bound to a PersistentVolume
// (PV), whose handle names a Volume. The webhook, the node plugin and the controller all follow that
// chain with this package. It does no I/O.
package pvc

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

const (
	// Driver is the CSI driver of Remora's PVs, and the provisioner of its StorageClasses. Inline
	// volumes have another driver name, because the lifecycle modes of a CSIDriver are immutable.
	Driver = "csi." + v1alpha1.Group
	// Finalizer keeps a PV until its reclaim policy has been applied.
	Finalizer = Driver + "/reclaim"
	// LabelUID, on a Volume, is the UID of the claim that spec.claim names.
	LabelUID = v1alpha1.Group + "/claim-uid"
	// AnnotationAccessMode, on a Volume, is the access mode of its last claim, if the Volume's spec does
	// not imply it.
	AnnotationAccessMode = v1alpha1.Group + "/access-mode"

	annotationProvisionedBy = "pv.kubernetes.io/provisioned-by"
)

// Handle identifies the Volume of a PV. The ID distinguishes the Volume from a later one with the
// same name.
type Handle struct{ Namespace, Name, ID string }

// HandleOf returns the handle of a stored Volume.
func HandleOf(o *v1alpha1.VolumeObject) Handle { return Handle{o.Namespace, o.Name, o.ID()} }

// String returns NAMESPACE/NAME/ID.
func (h Handle) String() string { return h.Namespace + "/" + h.Name + "/" + h.ID }

// ParseHandle is the inverse of Handle.String.
func ParseHandle(text string) (Handle, error) {
	parts := strings.Split(text, "/")
	if len(parts) != 3 || len(validation.IsDNS1123Label(parts[0])) > 0 ||
		len(validation.IsDNS1123Subdomain(parts[1])) > 0 || parts[2] == "" {
		return Handle{}, fmt.Errorf("invalid volumeHandle %q; allowed: NAMESPACE/NAME/ID of a Volume; "+
			"fix: let kubectl remora claim write the PersistentVolume", text)
	}
	return Handle{parts[0], parts[1], parts[2]}, nil
}

// Ours reports whether a PV uses Driver.
func Ours(pv *corev1.PersistentVolume) bool {
	return pv.Spec.CSI != nil && pv.Spec.CSI.Driver == Driver
}

// Names reports whether a PV with this handle refers to a Volume: directly, or because the Volume has
// imported the data. An imported Volume has the same name, in the namespace of the PV's claim.
func (h Handle) Names(o *v1alpha1.VolumeObject) bool {
	return HandleOf(o) == h || o.Name == h.Name && o.Status.ImportedFrom == h.String()
}

// Resolve returns the handle of one of Remora's PVs. The Volume of its claim is the one that has the
// handle's name in the claim's namespace, and only if Handle.Names accepts it. Administrators can write
// PVs by hand, so the handle itself may name another tenant's Volume.
func Resolve(pv *corev1.PersistentVolume) (Handle, error) {
	h, err := ParseHandle(pv.Spec.CSI.VolumeHandle)
	if err != nil {
		return Handle{}, fmt.Errorf("PersistentVolume %s: %w", pv.Name, err)
	}
	return h, nil
}

// NewPersistentVolume returns a PV for a stored Volume, reserved for a claim. The PV has no node
// affinity, which is immutable whereas replicas move.
func NewPersistentVolume(name string, o *v1alpha1.VolumeObject, claim *corev1.PersistentVolumeClaim,
	policy corev1.PersistentVolumeReclaimPolicy,
) *corev1.PersistentVolume {
	attributesClass := claim.Spec.VolumeAttributesClassName
	if attributesClass != nil && *attributesClass == "" { // valid only in a claim
		attributesClass = nil
	}
	return &corev1.PersistentVolume{
		Name: name, Finalizers: []string{Finalizer},
		Annotations: map[string]string{annotationProvisionedBy: Driver},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:                      Storage(o.Spec.Size),
			AccessModes:                   claim.Spec.AccessModes,
			VolumeMode:                    ModeOf(o),
			StorageClassName:              Class(claim),
			PersistentVolumeReclaimPolicy: policy,
			VolumeAttributesClassName:     attributesClass,
			ClaimRef: &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim",
				Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeSource: corev1.PersistentVolumeSource{
				CSI: &corev1.CSIPersistentVolumeSource{Driver: Driver, VolumeHandle: HandleOf(o).String()}},
		},
	}
}

// Storage returns a resource list with the given number of bytes of storage.
func Storage(bytes int64) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(v1alpha1.FormatSize(bytes))}
}

// Class returns the name of a claim's StorageClass, or "" if it has none. Like Kubernetes, it prefers
// the beta annotation to the field.
func Class(claim *corev1.PersistentVolumeClaim) string {
	if class, set := claim.Annotations[corev1.BetaStorageClassAnnotation]; set {
		return class
	}
	return ClassOf(&claim.Spec)
}

// HasClass reports whether a claim names a class, even the empty one, and so does not get the default.
func HasClass(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Spec.StorageClassName != nil || metav1.HasAnnotation(claim.ObjectMeta, corev1.BetaStorageClassAnnotation)
}

// ClassOf returns storageClassName of a claim's spec, or "". Use Class for a whole claim.
func ClassOf(claim *corev1.PersistentVolumeClaimSpec) string {
	if claim.StorageClassName == nil {
		return ""
	}
	return *claim.StorageClassName
}

// Exclusive reports whether only one pod at a time may use a claim.
func Exclusive(claim *corev1.PersistentVolumeClaimSpec) bool {
	return slices.Contains(claim.AccessModes, corev1.ReadWriteOncePod)
}

// Shared reports whether several pods are expected to write to a claim, so that they must be scheduled
// together.
func Shared(claim *corev1.PersistentVolumeClaimSpec) bool {
	return slices.Contains(claim.AccessModes, corev1.ReadWriteMany)
}

// ReadOnly reports whether a claim shows a snapshot to pods on any node.
func ReadOnly(claim *corev1.PersistentVolumeClaimSpec) bool {
	return slices.Contains(claim.AccessModes, corev1.ReadOnlyMany)
}

// Raw reports whether a claim requests a block device.
func Raw(claim *corev1.PersistentVolumeClaimSpec) bool {
	return claim.VolumeMode != nil && *claim.VolumeMode == corev1.PersistentVolumeBlock
}

// ModeOf returns the volumeMode that the claim and the PV of a Volume must have.
func ModeOf(o *v1alpha1.VolumeObject) *corev1.PersistentVolumeMode {
	if o.Raw() {
		return new(corev1.PersistentVolumeBlock)
	}
	return new(corev1.PersistentVolumeFilesystem)
}

// AccessModeOf returns the access mode for a new claim of a Volume.
func AccessModeOf(o *v1alpha1.VolumeObject) corev1.PersistentVolumeAccessMode {
	if o.Spec.Sharing != "" {
		return corev1.ReadWriteMany
	}
	recorded := corev1.PersistentVolumeAccessMode(o.Annotations[AnnotationAccessMode])
	return WriteMode(&corev1.PersistentVolumeClaimSpec{AccessModes: []corev1.PersistentVolumeAccessMode{recorded}})
}

// ManageOnlyVolumeName is a merge patch that releases the kubectl plugin's ownership of the other
// fields of a claim that it has created. Helm and other users of server-side apply would otherwise get
// a conflict when they change the size.
const ManageOnlyVolumeName = `{"metadata":{"managedFields":[{"manager":"kubectl-remora","operation":"Update",
"apiVersion":"v1","fieldsType":"FieldsV1","fieldsV1":{"f:spec":{"f:volumeName":{}}}}]}}`

// WriteMode returns the access mode of a claim that can replace the given one, and be written to.
func WriteMode(claim *corev1.PersistentVolumeClaimSpec) corev1.PersistentVolumeAccessMode {
	for _, mode := range []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany, corev1.ReadWriteOncePod} {
		if slices.Contains(claim.AccessModes, mode) {
			return mode
		}
	}
	return corev1.ReadWriteOnce
}
