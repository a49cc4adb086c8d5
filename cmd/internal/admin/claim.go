package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// Claim binds an existing Volume to a new PersistentVolumeClaim, without copying data. An empty name
// means the Volume's last claim, or else the Volume's own name. An interrupted call can be repeated.
func (c *Cluster) Claim(ctx context.Context, volumeName, name, storageClass string) error {
	o, err := c.Volume(ctx, volumeName)
	if err != nil {
		return err
	}
	name = cmp.Or(name, o.Spec.Claim, o.Name)
	if err := cmp.Or(c.CheckStorageClass(ctx, storageClass), claims.CheckClaimable(o)); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	claim := &corev1.PersistentVolumeClaim{Namespace: c.Namespace, Name: name,
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &storageClass, VolumeMode: pvc.ModeOf(o),
			AccessModes: []corev1.PersistentVolumeAccessMode{pvc.AccessModeOf(o)},
			Resources:   corev1.VolumeResourceRequirements{Requests: pvc.Storage(o.Spec.Size)}}}
	if pv, err := c.freePV(ctx, o, name); apierrors.IsForbidden(err) { // the controller writes the PersistentVolume
		claim.Annotations = map[string]string{v1alpha1.AnnotationVolume: o.Name}
		if err := c.createClaim(ctx, claim); err != nil {
			return err
		}
	} else if err != nil {
		return err
	} else if err := c.bind(ctx, o, claim, pv); err != nil {
		return err
	}
	if err := c.awaitBound(ctx, o, claim); err != nil {
		return err
	}
	c.PrintLine("claim %s/%s is bound to Volume %s, with reclaim policy Retain; new pods must mount "+
		"this claim to use the Volume", c.Namespace, name, o.Name)
	return c.printSiblings(ctx, o)
}

// bind creates a claim, and reserves a PersistentVolume of the Volume for it. pv is empty if there is none yet.
func (c *Cluster) bind(ctx context.Context, o *v1alpha1.VolumeObject, claim *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) error {
	if claim.Spec.VolumeName = cmp.Or(pv.Name, "remora-"+o.ID()); pv.Name != "" {
		claim.Spec.AccessModes = pv.Spec.AccessModes // the Volume records only one
	}
	err := c.createClaim(ctx, claim)
	if err != nil {
		return err
	}
	bound := pvc.NewPersistentVolume(claim.Spec.VolumeName, o, claim, corev1.PersistentVolumeReclaimRetain)
	if pv.Name == "" {
		err = c.Objects.Create(ctx, bound)
	} else {
		pv.Spec = bound.Spec
		err = c.Objects.Update(ctx, pv)
	}
	if err != nil {
		return fmt.Errorf("write PersistentVolume %s: %w", bound.Name, err)
	}
	return nil
}

// CheckStorageClass returns an error unless a StorageClass is one of Remora's.
func (c *Cluster) CheckStorageClass(ctx context.Context, storageClass string) error {
	var sc storagev1.StorageClass
	switch err := c.Objects.Get(ctx, client.ObjectKey{Name: storageClass}, &sc); {
	case client.IgnoreNotFound(err) != nil:
		return err
	case sc.Provisioner != pvc.Driver:
		return fmt.Errorf("invalid --storage-class %q; allowed: a StorageClass with the provisioner %s; "+
			"fix: choose one from kubectl get storageclasses", storageClass, pvc.Driver)
	}
	return nil
}

// freePV returns the PersistentVolume that already names a Volume, or an empty one. It fails if that
// PersistentVolume is in use by another claim than the named one, or is being deleted.
func (c *Cluster) freePV(ctx context.Context, o *v1alpha1.VolumeObject, claim string) (*corev1.PersistentVolume, error) {
	var all corev1.PersistentVolumeList
	if err := c.Objects.List(ctx, &all); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all.Items, func(pv corev1.PersistentVolume) bool {
		return pvc.Ours(&pv) && pv.Spec.CSI.VolumeHandle == pvc.HandleOf(o).String()
	})
	if i < 0 {
		return &corev1.PersistentVolume{}, nil
	}
	switch pv := &all.Items[i]; {
	case pv.Status.Phase == corev1.VolumeBound && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.Name != claim:
		return nil, fmt.Errorf("volume %s belongs to claim %s; fix: use that claim, or set the reclaim policy of "+
			"PersistentVolume %s to Retain and delete the claim first", o.Name, pv.Spec.ClaimRef.Name, pv.Name)
	case claims.CheckRetained(o, pv) != nil:
		return nil, fmt.Errorf("%w; nothing was changed", claims.CheckRetained(o, pv))
	default:
		return pv, nil
	}
}

// createClaim creates a claim, or reads it if an earlier call has created it.
func (c *Cluster) createClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	pv, wanted := claim.Spec.VolumeName, claim.Annotations[v1alpha1.AnnotationVolume]
	err := c.Objects.Create(ctx, claim)
	if err == nil && pv != "" {
		return c.Objects.Patch(ctx, claim, client.RawPatch(types.MergePatchType, []byte(pvc.ManageOnlyVolumeName)))
	} else if !apierrors.IsAlreadyExists(err) {
		return err
	}
	*claim = corev1.PersistentVolumeClaim{Namespace: claim.Namespace, Name: claim.Name}
	if err = c.Objects.Get(ctx, client.ObjectKeyFromObject(claim), claim); err == nil &&
		(pv != "" && claim.Spec.VolumeName != pv || pv == "" && claim.Annotations[v1alpha1.AnnotationVolume] != wanted) {
		return fmt.Errorf("claim %s already exists; fix: give another name as the second argument, or delete the "+
			"claim if you do not need its data; nothing was changed", claim.Name)
	}
	return err
}

func (c *Cluster) awaitBound(ctx context.Context, o *v1alpha1.VolumeObject, claim *corev1.PersistentVolumeClaim) error {
	done, err := Await(ctx, requestTimeout, func() (bool, error) {
		err := cmp.Or(c.Objects.Get(ctx, client.ObjectKeyFromObject(claim), claim), c.Objects.Get(ctx, client.ObjectKeyFromObject(o), o))
		if claim.Spec.VolumeName == "" && err == nil {
			if why, _ := c.lastWarning(ctx, claim, "ProvisioningFailed"); why != "" {
				return false, fmt.Errorf("%s; to give up: kubectl -n %s delete pvc %s", why, claim.Namespace, claim.Name)
			}
		}
		return claim.Status.Phase == corev1.ClaimBound && o.Labels[pvc.LabelUID] == string(claim.UID), err
	})
	if err == nil && !done {
		return fmt.Errorf("the claim was created, but is not bound after %v; see kubectl -n %s describe pvc %s",
			requestTimeout, claim.Namespace, claim.Name)
	}
	return err
}

// printSiblings names the annotated volumes that share a Volume's disk directories.
func (c *Cluster) printSiblings(ctx context.Context, o *v1alpha1.VolumeObject) error {
	var all v1alpha1.VolumeObjectList
	err := c.Objects.List(ctx, &all, client.InNamespace(c.Namespace))
	annotated := o.DeepCopy()
	annotated.Spec.Claim = ""
	var names []string
	for _, other := range all.Items {
		if other.Spec.Claim == "" && !rules.EngineLocal(&other) && volume.Slot(&other) == volume.Slot(annotated) {
			names = append(names, other.Name)
		}
	}
	if len(names) > 0 {
		c.PrintLine("The volume shares its disk directories with %s, so keep using them in one pod.", strings.Join(names, ", "))
	}
	return err
}

// VolumeOrClaim returns the Volume with the given name, or else the Volume of the claim with that
// name.
func (c *Cluster) VolumeOrClaim(ctx context.Context, name string) (*v1alpha1.VolumeObject, error) {
	o, err := c.Volume(ctx, name)
	var claim corev1.PersistentVolumeClaim
	var all v1alpha1.VolumeObjectList
	if apierrors.IsNotFound(err) && c.Objects.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: name}, &claim) == nil &&
		c.Objects.List(ctx, &all, client.InNamespace(c.Namespace), client.MatchingLabels{pvc.LabelUID: string(claim.UID)}) == nil &&
		len(all.Items) == 1 {
		return &all.Items[0], nil
	}
	return o, err
}

// ClaimOrName returns the name of a Volume's claim, or its own if it has none.
func ClaimOrName(o *v1alpha1.VolumeObject) string { return cmp.Or(o.Spec.Claim, o.Name) }
