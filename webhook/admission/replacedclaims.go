package admission

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// claims reads the PersistentVolumeClaims of a namespace for one request. err is set if a read failed.
type claims struct {
	live      client.Reader
	namespace string
	err       error
}

// get implements webhook.Options.Claim.
func (c *claims) get(ctx context.Context) func(name string) *corev1.PersistentVolumeClaim {
	return func(name string) *corev1.PersistentVolumeClaim {
		if name == "" {
			return nil
		}
		claim := &corev1.PersistentVolumeClaim{}
		if err := c.live.Get(ctx, client.ObjectKey{Namespace: c.namespace, Name: name}, claim); err != nil {
			if claim = nil; !apierrors.IsNotFound(err) {
				c.err = err
			}
		}
		return claim
	}
}

// size implements webhook.Options.SizeOfClaim.
func (c *claims) size(ctx context.Context) func(name string) string {
	return func(name string) string {
		if claim := c.get(ctx)(name); claim != nil {
			if size, ok := claim.Spec.Resources.Requests[corev1.ResourceStorage]; ok {
				return size.String()
			}
		}
		return ""
	}
}

// findings collects what webhook.Options.OnFinding reports, without duplicates.
type findings []webhook.Finding

func (all *findings) add(f webhook.Finding) {
	if !slices.Contains(*all, f) {
		*all = append(*all, f)
	}
}

// ignoreFinding is the webhook.Options.OnFinding of a request whose claims are checked elsewhere.
func ignoreFinding(webhook.Finding) {}

// split separates the findings that refuse a request from those that only warn. tolerated selects
// the findings of workloads that already run with the setting.
func (all findings) split(tolerated func(webhook.Finding) bool) (problems []spec.Problem, warnings []string) {
	for _, f := range all {
		if f.Warning || tolerated(f) {
			warnings = append(warnings, f.String())
		} else {
			problems = append(problems, f.Problem)
		}
	}
	return problems, warnings
}

// inventory holds the Volumes of a namespace and the slot of one pod or workload. The Volumes are
// shared with the cache and must not be modified.
type inventory struct {
	volumes []v1alpha1.VolumeObject
	slot    spec.Slot
}

func listVolumes(ctx context.Context, cached client.Reader, namespace string) ([]v1alpha1.VolumeObject, error) {
	var all v1alpha1.VolumeObjectList
	err := cached.List(ctx, &all, client.InNamespace(namespace), client.UnsafeDisableDeepCopy)
	slices.SortFunc(all.Items, func(a, b v1alpha1.VolumeObject) int { return strings.Compare(a.Name, b.Name) })
	return all.Items, err
}

// own returns the existing Volumes that could be assigned to the named pod volume.
func (in inventory) own(volume string) (own []*v1alpha1.VolumeObject) {
	for i := range in.volumes {
		o := &in.volumes[i]
		_, match := in.slot.Index(volume, o.Name)
		if in.slot.Name != "" {
			match = o.Name == in.slot.Volume(volume, in.slot.Name)
		}
		if match && o.DeletionTimestamp == nil {
			own = append(own, o)
		}
	}
	return own
}

// shared refuses a new volume for a claim that another Volume replaces. Volumes that have not been
// served yet are left to the node plugin.
func (in inventory) shared(volume, claim string) []spec.Problem {
	if claim == "" || len(in.own(volume)) > 0 {
		return nil
	}
	for i := range in.volumes {
		if o := &in.volumes[i]; o.Status.Phase != v1alpha1.VolumePending && spec.ReplacesClaim(o, claim) {
			return []spec.Problem{spec.SharedClaim(volume, claim, o)}
		}
	}
	return nil
}

// switched refuses a change of claimName, after which the pod would still get the files of the old
// claim's Volume. before is the claim that the workload named until now, if any.
func (in inventory) switched(volume, claim, before string) []spec.Problem {
	for _, o := range in.own(volume) {
		was, recorded := o.Annotations[spec.AnnotationReplacesClaim]
		if !recorded {
			was = before
		}
		if claim == "" || claim == before || was == "" || was == claim {
			continue
		}
		return []spec.Problem{{Key: "spec.volumes[" + volume + "].persistentVolumeClaim.claimName", Value: claim, HasValue: true,
			What:    fmt.Sprintf("is another claim, but the pod would keep Volume %s, which replaces claim %q", o.Name, was),
			Allowed: was,
			Fix: fmt.Sprintf("for an empty volume, also rename volume %q in the pod; to keep the files: "+
				"kubectl annotate volumes.remora.dev %s -n %s --overwrite %s=%s",
				volume, o.Name, o.Namespace, spec.AnnotationReplacesClaim, claim)}}
	}
	return nil
}
