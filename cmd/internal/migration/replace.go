package migration

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// checkReplaceable checks that the claim can be deleted and recreated without harm. It runs before the
// first write, and again before the claim is given up.
func (s *state) checkReplaceable(ctx context.Context) error {
	for _, f := range s.claim.Finalizers {
		if f != "kubernetes.io/pvc-protection" {
			return fmt.Errorf("claim %s has the finalizer %s, so it cannot be recreated; fix: wait until its controller has "+
				"removed the finalizer, such as after a snapshot or a clone", s.Claim, f)
		}
	}
	for _, owner := range s.claim.OwnerReferences {
		if owner.Kind == "DataVolume" && strings.HasPrefix(owner.APIVersion, "cdi.kubevirt.io/") {
			return fmt.Errorf("claim %s belongs to a DataVolume, which would recreate it and import its image over the disk; "+
				"fix: in the VirtualMachine, remove the entry of dataVolumeTemplates and use the claim as a persistentVolumeClaim "+
				"volume; then run kubectl -n %s delete datavolume %s --cascade=orphan", s.Claim, s.Namespace, shell.Word(owner.Name))
		}
	}
	if _, err := s.existingOwners(ctx, s.claim); err != nil {
		return err
	}
	if err := s.checkNoRevert(ctx); err != nil {
		return err
	}
	// A pod that waits for the old claim has not got the sidecar that the new one may need.
	return s.checkUnused(ctx, anyPod)
}

// checkNoRevert refuses a claim whose Volume is, or is about to be, reverted. The controller finds the
// request on the bound claim, so it would cancel the revert once the claim is unbound.
func (s *state) checkNoRevert(ctx context.Context) error {
	pv := s.source
	if s.Phase == rollingBack {
		pv = s.target
	}
	if pv == nil || !pvc.Ours(pv) {
		return nil
	}
	h, err := pvc.Resolve(pv)
	if err != nil {
		return err
	}
	o, err := get[v1alpha1.VolumeObject](ctx, s.Client, s.Namespace, h.Name)
	if err != nil || o == nil {
		return err
	}
	if volume.HasUnfinishedRevert(o, s.claim.Annotations[v1alpha1.AnnotationRevert]) {
		return fmt.Errorf("claim %s has an unfinished revert; fix: let it finish, which needs a bound claim, or run "+
			"kubectl remora snapshot revert -n %s --cancel %[1]s", s.Claim, s.Namespace)
	}
	return nil
}

// removeClaim records the claim's current metadata for its successor, and then deletes the claim. The
// deletion fails if the claim has changed in between.
func (s *state) removeClaim() *step {
	live, saved := withoutBinding(s.claim), s.Original.DeepCopy()
	saved.Labels, saved.OwnerReferences = live.Labels, live.OwnerReferences
	if s.Phase == swapping { // after a rollback, annotations that name the class must name the old one
		saved.Annotations = live.Annotations
	}
	if equality.Semantic.DeepEqual(saved, &s.Original) {
		return s.remove(s.claim, "claim")
	}
	s.Original = *saved
	return write(s.save, "recorded the current metadata of claim %s", s.Claim)
}

// createClaim creates a claim without the owners that no longer exist. The garbage collector would
// delete the claim for those, and its reclaim policy could then delete the data.
func (s *state) createClaim(ctx context.Context, c *corev1.PersistentVolumeClaim) (err error) {
	if c.OwnerReferences, err = s.existingOwners(ctx, c); err != nil {
		return err
	}
	return client.IgnoreAlreadyExists(s.Client.Create(ctx, c, client.FieldOwner(fieldManager)))
}

func (s *state) existingOwners(ctx context.Context, c *corev1.PersistentVolumeClaim) (all []metav1.OwnerReference, _ error) {
	for _, ref := range c.OwnerReferences {
		owner := &metav1.PartialObjectMetadata{APIVersion: ref.APIVersion, Kind: ref.Kind}
		switch err := s.Client.Get(ctx, client.ObjectKey{Namespace: s.Namespace, Name: ref.Name}, owner); {
		case err == nil && owner.UID == ref.UID && owner.DeletionTimestamp == nil:
			all = append(all, ref)
		case client.IgnoreNotFound(err) != nil && !apimeta.IsNoMatchError(err):
			return nil, fmt.Errorf("read the owner of claim %s: %w", s.Claim, explainForbidden(err))
		}
	}
	return all, nil
}
