package settings

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// boundClaims checks the claims that have a Volume. Package claims reports the others.
func (c *check) boundClaims() {
	storageClasses := map[string]*storagev1.StorageClass{}
	for _, sc := range c.StorageClasses {
		storageClasses[sc.Name] = sc
	}
	for _, pv := range c.PVs {
		if pv.Spec.ClaimRef == nil {
			continue
		}
		key := pv.Spec.ClaimRef.Namespace + "/" + pv.Spec.ClaimRef.Name
		o, claim := c.Bound[key], c.claims[key]
		if o == nil || claim.Spec.VolumeName != pv.Name || claim.DeletionTimestamp != nil {
			continue
		}
		if sc := storageClasses[pvc.Class(claim)]; sc != nil {
			c.parameters(claim, sc, o)
		}
		if class, known := c.VolumeClasses[o.Spec.Class]; known {
			c.annotations(claim, class, o)
			c.reclaim(claim, class, pv)
		}
	}
}

// parameters compares a Volume with a StorageClass that was recreated, or that the Volume got later
// through `kubectl remora claim`.
func (c *check) parameters(claim *corev1.PersistentVolumeClaim, sc *storagev1.StorageClass, o *v1alpha1.VolumeObject) {
	has := spec.SettingsOf(o, nil).Parameters
	differs := func(name, inEffect, fix string) {
		if want := sc.Parameters[name]; want != "" && want != inEffect {
			c.notApplied(claim, fmt.Sprintf("the parameter %s: %s of StorageClass %s", name, want, sc.Name),
				fmt.Sprintf("it applies only to new volumes, and Volume %s has %s", o.Name, cmp.Or(inEffect, "none")), fix)
		}
	}
	patch := func(field string) string {
		return fmt.Sprintf(`kubectl -n %s patch volumes.remora.dev %s --type=merge -p '{"spec":{%q:%q}}'`,
			o.Namespace, o.Name, field, sc.Parameters[field])
	}
	const newClaim = "copy the files to a new claim"
	differs(spec.AttrClass, o.Spec.Class, patch(spec.AttrClass))
	differs(spec.ParameterKeepFor, o.Spec.KeepFor, patch(spec.ParameterKeepFor))
	differs(spec.AttrMode, cmp.Or(has[spec.AttrMode], string(spec.ModeFilesystem)), newClaim)
	if has[spec.AttrFS] != "" {
		differs(spec.AttrFS, has[spec.AttrFS], newClaim)
	}
}

// annotations reports the unknown and invalid annotations that were added after provisioning.
func (c *check) annotations(claim *corev1.PersistentVolumeClaim, class spec.Class, o *v1alpha1.VolumeObject) {
	settings := spec.SettingsOf(o, nil)
	for key, value := range claim.Annotations {
		// Package claims reports a restore that was skipped.
		if spec.Ours(key) && key != spec.Domain+"/"+spec.AttrFrom && key != spec.Domain+"/"+spec.AttrAcceptDataLoss {
			settings.Annotations[key] = value
		}
	}
	if len(settings.Annotations) == 0 {
		return
	}
	_, problems := settings.Volume(claim.Name, spec.Classes{class.Name: class}, class.Name)
	for _, problem := range problems {
		if spec.Ours(problem.Key) {
			c.warn(claim, ReasonNotApplied, "an annotation of the claim is not in effect: %v", problem)
		}
	}
}

// reclaim warns if the class sets a reclaim policy that the PersistentVolume overrides.
func (c *check) reclaim(claim *corev1.PersistentVolumeClaim, class spec.Class, pv *corev1.PersistentVolume) {
	has := pv.Spec.PersistentVolumeReclaimPolicy
	if class.Reclaim == "" || string(class.Reclaim) == string(has) {
		return
	}
	c.notApplied(claim, ofClass(class.Name, "reclaim", class.Reclaim),
		fmt.Sprintf("a claim follows its PersistentVolume, whose policy is %s", has),
		"set persistentVolumeReclaimPolicy of PersistentVolume "+pv.Name+", or remove reclaim from the class")
}
