package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// podClaim is a claim for which a pod gets a sidecar. A container cannot be added later, so that
// includes a claim whose driver is not known yet. If no claim turns out to be Remora's, the sidecar
// idles.
type podClaim struct {
	spec.Provisioned
	volume    *v1alpha1.VolumeObject // nil until the claim is bound
	exclusive bool
	// singleWriter means that the claim is known to be Remora's, and is neither ReadWriteMany nor read-only.
	singleWriter bool
	shared       string // the claim's name if it is ReadWriteMany
}

type podClaims []podClaim

func (all podClaims) list() (list []spec.Provisioned) {
	for _, c := range all {
		list = append(list, c.Provisioned)
	}
	return list
}

// onlyUncertain reports whether there are claims, and none of them is known to be Remora's.
func (all podClaims) onlyUncertain() bool {
	return len(all) > 0 && !slices.ContainsFunc(all, func(c podClaim) bool { return c.Class != "" })
}

// provisionedClaims returns the claims for which a new pod needs a sidecar.
func (h *pods) provisionedClaims(ctx context.Context, req admission.Request) (all podClaims, _ error) {
	var pod corev1.Pod
	// The injector reports a pod that cannot be decoded.
	if h.mode != webhook.Node || json.Unmarshal(req.Object.Raw, &pod) != nil || skipped(&pod) != "" {
		return nil, nil //nolint:nilerr // see above
	}
	replaced := strings.Fields(strings.ReplaceAll(pod.Annotations[spec.KeyVolumes], ",", " "))
	uses := slices.DeleteFunc(pvc.Uses(&pod), func(u pvc.Use) bool { return slices.Contains(replaced, u.Volume) })
	if len(uses) == 0 {
		return nil, nil
	}
	own, _, err := h.classes.all(ctx)
	if err != nil {
		return nil, err
	}
	_, hasDefault := own[spec.DefaultClass]
	l := claimLookup{live: &onceReader{Reader: h.places.live}, volumes: h.places.volumes, namespace: req.Namespace,
		classes: spec.BuiltIn(), defaultClass: webhook.UnnamedClass(webhook.Node, &corev1.PodSpec{}, hasDefault)}
	maps.Copy(l.classes, own)
	found, err := lookUpAll(ctx, uses, l.classify)
	if err != nil {
		return nil, err
	}
	for i, c := range found {
		// In a user namespace, the sidecar cannot start without a disk directory for each claim.
		if c != nil && (c.Class != "" || !spec.UserNamespace(&pod.Spec)) {
			c.Volume, c.Restores = uses[i].Volume, c.Restores || uses[i].Device
			all = append(all, *c)
		}
	}
	return all, nil
}

// claimLookup finds out which driver serves the claims of one namespace. It reads claims, PVs and
// StorageClasses from the API server, because they are often created just before the pod.
type claimLookup struct {
	live, volumes client.Reader
	namespace     string
	classes       spec.Classes
	defaultClass  string
}

// classify returns nil for a claim of another driver.
func (l claimLookup) classify(ctx context.Context, use pvc.Use) (*podClaim, error) {
	uncertain := &podClaim{Restores: true}
	if use.Template != nil {
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: use.Template.ObjectMeta, Spec: use.Template.Spec}
		class, err := l.classOrDefault(ctx, claim)
		if err != nil {
			return nil, err
		}
		return l.unbound(ctx, class, claim)
	}
	var claim corev1.PersistentVolumeClaim
	switch found, err := l.get(ctx, l.namespace, use.Claim, &claim); {
	case err != nil:
		return nil, err
	case !found || claim.Spec.VolumeName == "" && !pvc.HasClass(&claim):
		return uncertain, nil
	case claim.Spec.VolumeName == "":
		return l.unbound(ctx, pvc.Class(&claim), &claim)
	}
	var pv corev1.PersistentVolume
	switch found, err := l.get(ctx, "", claim.Spec.VolumeName, &pv); {
	case err != nil:
		return nil, err
	case !found:
		return uncertain, nil
	case !pvc.Ours(&pv):
		return nil, nil
	}
	return l.bound(ctx, &claim, &pv)
}

// get reads an object, and reports whether it exists.
func (l claimLookup) get(ctx context.Context, namespace, name string, into client.Object) (bool, error) {
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return false, nil
	}
	err := l.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, into)
	return err == nil, client.IgnoreNotFound(err)
}

// classOrDefault returns the StorageClass that a new claim gets. Like the API server, it chooses
// the newest of several default classes.
func (l claimLookup) classOrDefault(ctx context.Context, claim *corev1.PersistentVolumeClaim) (string, error) {
	if pvc.HasClass(claim) {
		return pvc.Class(claim), nil
	}
	var list storagev1.StorageClassList
	err := l.live.List(ctx, &list)
	defaults := slices.DeleteFunc(list.Items, func(c storagev1.StorageClass) bool {
		return c.Annotations["storageclass.kubernetes.io/is-default-class"] != "true"
	})
	if len(defaults) == 0 {
		return "", err
	}
	return slices.MinFunc(defaults, func(a, b storagev1.StorageClass) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}).Name, nil
}

func (l claimLookup) unbound(ctx context.Context, storageClass string, claim *corev1.PersistentVolumeClaim) (*podClaim, error) {
	var sc storagev1.StorageClass
	if found, err := l.get(ctx, "", storageClass, &sc); !found || sc.Provisioner != pvc.Driver {
		return nil, err
	}
	class := cmp.Or(sc.Parameters[spec.AttrClass], l.defaultClass)
	restores := claim.Annotations[spec.Domain+"/"+spec.AttrFrom] != "" || claim.Spec.DataSource != nil || claim.Spec.DataSourceRef != nil
	return &podClaim{Class: class, Replicas: l.classes[class].Replicas, Restores: restores,
		singleWriter: hasSingleWriter(claim), shared: nameIfShared(claim, sc.Parameters[spec.ParameterSharing] == spec.SharingCluster)}, nil
}

func hasSingleWriter(claim *corev1.PersistentVolumeClaim) bool {
	return !pvc.Shared(&claim.Spec) && !pvc.ReadOnly(&claim.Spec)
}

// nameIfShared returns the name of a claim whose pods must be scheduled together, and otherwise "".
func nameIfShared(claim *corev1.PersistentVolumeClaim, acrossNodes bool) string {
	if pvc.Shared(&claim.Spec) && !acrossNodes {
		return claim.Name
	}
	return ""
}

// bound describes a claim that is bound to one of Remora's PVs. If the PV's Volume is unusable, the
// pod still gets its sidecar, and the node plugin reports the cause.
func (l claimLookup) bound(ctx context.Context, claim *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) (*podClaim, error) {
	c := &podClaim{Class: l.defaultClass, Restores: true, exclusive: pvc.Exclusive(&claim.Spec),
		singleWriter: hasSingleWriter(claim), shared: nameIfShared(claim, false)}
	handle, invalid := pvc.Resolve(pv)
	if invalid != nil {
		return c, nil //nolint:nilerr // see above
	}
	o := &v1alpha1.VolumeObject{}
	if err := l.volumes.Get(ctx, client.ObjectKey{Namespace: l.namespace, Name: handle.Name}, o); apierrors.IsNotFound(err) {
		return c, nil
	} else if err != nil {
		return nil, err
	}
	c.shared = nameIfShared(claim, o.Shared())
	c.volume, c.Class, c.Replicas = o, o.Spec.Class, max(o.Spec.Replicas, o.Status.Replicas, 1)
	c.Restores = o.Spec.From != "" && o.Status.Phase == v1alpha1.VolumePending || o.Status.FSType != ""
	return c, nil
}
