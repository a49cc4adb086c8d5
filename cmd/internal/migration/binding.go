package migration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

// fieldManager is the name under which the API server records the fields of a recreated claim.
const fieldManager = "kubectl-remora"

// bind takes the next step to make the claim's name bound to pv. It deletes the claim only if that is
// bound to the PV replaced, which the caller has retained, and then creates successor.
func (s *state) bind(ctx context.Context, pv *corev1.PersistentVolume, replaced string, successor *corev1.PersistentVolumeClaim) (*step, error) {
	c := s.claim
	switch {
	case c != nil && c.Spec.VolumeName == pv.Name:
		return s.awaitBound(pv), nil
	case c != nil && c.Spec.VolumeName != "" && c.Spec.VolumeName != replaced:
		return nil, fmt.Errorf("another client has created claim %s with PersistentVolume %s instead of %s; fix: stop that "+
			"client and the claim's pods, save anything that they have written, and delete the claim", s.Claim, c.Spec.VolumeName, pv.Name)
	case c != nil && c.Spec.VolumeName != "":
		if err := s.checkReplaceable(ctx); err != nil {
			return nil, err
		}
	}
	switch ref := pv.Spec.ClaimRef; {
	case pv.Spec.PersistentVolumeReclaimPolicy != retain:
		return s.setPolicy(pv, retain), nil
	case c != nil && c.Spec.VolumeName == "" && names(pv, s.Namespace, s.Claim) && (ref.UID == "" || ref.UID == c.UID):
		return wait("waiting for claim %s, which another client has created, to be bound to PersistentVolume %s", s.Claim, pv.Name), nil
	case !names(pv, s.Namespace, s.Claim) || ref.UID != "":
		return s.reserve(pv, s.Claim, "", "reserved PersistentVolume %s for claim %s", pv.Name, s.Claim), nil
	case pv.Status.Phase != corev1.VolumeAvailable:
		// Until Kubernetes has seen the reservation, it would provision an empty volume for a new claim.
		return wait("waiting for PersistentVolume %s to become available", pv.Name), nil
	case c != nil:
		return s.removeClaim(), nil
	}
	return write(func(ctx context.Context) error { return s.createClaim(ctx, successor) },
		"created claim %s for PersistentVolume %s", s.Claim, pv.Name), nil
}

// awaitBound completes the binding of a claim that names pv.
func (s *state) awaitBound(pv *corev1.PersistentVolume) *step {
	c := s.claim
	managesAll := func(m metav1.ManagedFieldsEntry) bool {
		return m.Manager == fieldManager && m.FieldsV1 != nil && strings.Contains(m.FieldsV1.GetRawString(), `"f:resources"`)
	}
	switch {
	case c.DeletionTimestamp != nil:
		return wait("waiting for the deletion of claim %s", c.Name)
	case !names(pv, s.Namespace, s.Claim) || pv.Spec.ClaimRef.UID != c.UID:
		return s.reserve(pv, c.Name, c.UID, "bound PersistentVolume %s to claim %s", pv.Name, c.Name)
	case c.Status.Phase != corev1.ClaimBound || pv.Status.Phase != corev1.VolumeBound:
		return wait("waiting for claim %s to be bound", c.Name)
	case slices.ContainsFunc(c.ManagedFields, managesAll):
		return write(func(ctx context.Context) error {
			return s.Client.Patch(ctx, c, client.RawPatch(types.MergePatchType, []byte(pvc.ManageOnlyVolumeName)))
		}, "released the fields of claim %s for server-side apply", c.Name)
	}
	return nil
}

// names reports whether a PV is reserved for a claim's name, or was last bound to it.
func names(pv *corev1.PersistentVolume, namespace, claim string) bool {
	return pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.Namespace == namespace && pv.Spec.ClaimRef.Name == claim
}

// reserve makes a PV name a claim. Without a UID, the next claim with that name is bound to the PV.
func (s *state) reserve(pv *corev1.PersistentVolume, claim string, uid types.UID, format string, args ...any) *step {
	return write(func(ctx context.Context) error {
		// With this annotation, Kubernetes may clear the reservation, and give the PV to any claim.
		delete(pv.Annotations, "pv.kubernetes.io/bound-by-controller")
		pv.Spec.ClaimRef = &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim",
			Namespace: s.Namespace, Name: claim, UID: uid}
		return s.Client.Update(ctx, pv)
	}, format, args...)
}

// withoutBinding returns the parts of a claim that its author wrote, and its UID and volume name.
func withoutBinding(c *corev1.PersistentVolumeClaim) corev1.PersistentVolumeClaim {
	c = c.DeepCopy()
	maps.DeleteFunc(c.Annotations, func(name, _ string) bool {
		prefix, _, _ := strings.Cut(name, "/")
		return name != corev1.BetaStorageClassAnnotation &&
			slices.Contains([]string{"pv.kubernetes.io", "volume.kubernetes.io", "volume.beta.kubernetes.io"}, prefix)
	})
	return corev1.PersistentVolumeClaim{Spec: c.Spec, Namespace: c.Namespace, Name: c.Name,
		UID: c.UID, Labels: c.Labels, Annotations: c.Annotations, OwnerReferences: c.OwnerReferences}
}

func (s *state) newRestoredClaim() *corev1.PersistentVolumeClaim {
	c := s.Original.DeepCopy()
	c.UID = ""
	return c
}

// newMigratedClaim returns the original claim with the target's class, and without the fields that
// chose or filled the source.
func (s *state) newMigratedClaim() *corev1.PersistentVolumeClaim {
	c := s.newRestoredClaim()
	delete(c.Annotations, corev1.BetaStorageClassAnnotation)
	delete(c.Annotations, v1alpha1.AnnotationRevert) // a new Volume would take a handled request for a new one
	delete(c.Annotations, v1alpha1.AnnotationRevertWith)
	c.Spec = corev1.PersistentVolumeClaimSpec{AccessModes: c.Spec.AccessModes, VolumeMode: c.Spec.VolumeMode,
		Resources: c.Spec.Resources, StorageClassName: &s.Class, VolumeName: s.Target}
	return c
}

func (s *state) newSourceClaim() *corev1.PersistentVolumeClaim {
	c := s.newTemporaryClaim("source", s.source.Spec.StorageClassName, s.Original.Spec.Resources.Requests)
	c.Spec.VolumeName, c.Spec.VolumeAttributesClassName = s.source.Name, s.source.Spec.VolumeAttributesClassName
	return c
}

func (s *state) newTargetClaim() *corev1.PersistentVolumeClaim {
	return s.newTemporaryClaim("target", s.Class, corev1.ResourceList{corev1.ResourceStorage: s.Size})
}

func (s *state) newTemporaryClaim(role, class string, requests corev1.ResourceList) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		Namespace: s.Namespace, Name: s.name(role), Labels: map[string]string{key: s.ID},
		Spec: corev1.PersistentVolumeClaimSpec{AccessModes: s.Original.Spec.AccessModes, VolumeMode: s.Original.Spec.VolumeMode,
			StorageClassName: &class, Resources: corev1.VolumeResourceRequirements{Requests: requests}},
	}
}
