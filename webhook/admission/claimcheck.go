package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// The settings of replaced claims are checked where a person can still change them, and never in a
// way that stops a workload which already runs:
//
//  1. A workload is checked when it is created or updated, before its volumeClaimTemplates are
//     removed. The pods and Jobs that Kubernetes creates from it are not checked again.
//  2. Any other pod is checked when it is created.
//  3. A finding is only a warning if a new object's Volume exists already, or if an updated workload
//     had the same finding before.
//  4. A stored StatefulSet has lost its templates, so rule 3 cannot compare them. labelClaimsChecked
//     marks a StatefulSet whose templates once passed; without it, their findings are warnings.
//
// A new volume for a claim that another Volume replaces is refused in every case.

const labelClaimsChecked = spec.Domain + "/claims-checked"

// claimVerdict is the result of checking the claims of a request.
type claimVerdict struct {
	problems []spec.Problem
	warnings []string
	clean    bool // no finding would reject a new workload
}

// madeByWorkload reports whether a pod or Job was created from a workload that the webhook checks.
func madeByWorkload(meta *metav1.ObjectMeta) bool {
	by := metav1.GetControllerOfNoCopy(meta)
	if by == nil || by.APIVersion != "apps/v1" && by.APIVersion != "batch/v1" {
		return false
	}
	return by.Kind != "ReplicaSet" || meta.Labels["pod-template-hash"] != ""
}

func replacesClaim(v spec.Volume) bool { return v.Replaces == spec.SourceClaim }

// checkClaims checks the replaced claims of a pod. w is the result of injecting the pod.
func (h *pods) checkClaims(ctx context.Context, meta metav1.ObjectMeta, w webhook.Workload, found findings) (claimVerdict, error) {
	var out claimVerdict
	if !slices.ContainsFunc(w.Spec.Volumes, replacesClaim) {
		return out, nil
	}
	meta.Annotations = w.Template.Annotations
	names := make([]string, len(w.Spec.Volumes))
	for i, v := range w.Spec.Volumes {
		names[i] = v.Name
	}
	var in inventory
	var err error
	in.slot, err = h.places.owners.Slot(ctx, &corev1.Pod{ObjectMeta: meta, Spec: w.Template.Spec}, names)
	if errors.Is(err, spec.ErrOwnerGone) || errors.As(err, new(spec.Problem)) {
		return out, nil // the node plugin will reject the pod
	} else if err != nil {
		return out, err
	}
	if in.volumes, err = listVolumes(ctx, h.places.volumes, meta.Namespace); err != nil {
		return out, err
	}
	out.problems, out.warnings = found.split(func(f webhook.Finding) bool { return len(in.own(f.Volume)) > 0 })
	named := spec.ReplacedClaims(&meta)
	for _, name := range names {
		out.problems = append(out.problems, in.shared(name, named[name])...)
		if !madeByWorkload(&meta) {
			out.problems = append(out.problems, in.switched(name, named[name], "")...)
		}
	}
	return out, nil
}

// inspected holds the volumes and claims that a workload requests. It is empty if the workload has
// other problems.
type inspected struct {
	meta   metav1.ObjectMeta
	spec   spec.Spec
	claims map[string]string // claim names, keyed by pod volume
	found  findings
}

func (h *workloads) inspect(ctx context.Context, raw []byte, claimReader *claims) (in inspected, err error) {
	if len(raw) == 0 {
		return in, nil
	}
	var object metav1.PartialObjectMetadata
	if err := json.Unmarshal(raw, &object); err != nil {
		return in, err
	}
	in.meta = object.ObjectMeta
	_, result, _, err := h.classes.inject(ctx, raw, webhook.Options{Mode: h.mode, Config: h.config,
		SizeOfClaim: claimReader.size(ctx), Claim: claimReader.get(ctx), OnFinding: in.found.add})
	if len(result.Workloads) > 0 {
		w := result.Workloads[0]
		in.spec, in.claims = w.Spec, spec.ReplacedClaims(&w.Template.ObjectMeta)
	}
	return in, cmp.Or(err, claimReader.err)
}

// checkClaims checks the replaced claims of a workload. completed is the request's object after
// webhook.Complete.
func (h *workloads) checkClaims(ctx context.Context, req admission.Request, completed []byte, claimReader *claims) (claimVerdict, error) {
	var out claimVerdict
	whole, err := withTemplatesOf(req.Object.Raw, completed)
	if err != nil {
		return out, err
	}
	now, err := h.inspect(ctx, whole, claimReader)
	if err != nil || madeByWorkload(&now.meta) || len(now.found)+len(now.claims) == 0 {
		return claimVerdict{clean: len(now.spec.Volumes) > 0}, err
	}
	old, err := h.inspect(ctx, req.OldObject.Raw, claimReader)
	if err != nil {
		return out, err
	}
	in := inventory{slot: spec.Slot{Workload: now.meta.Name}}
	if in.volumes, err = listVolumes(ctx, h.classes.cached, req.Namespace); err != nil {
		return out, err
	}
	out.problems, out.warnings = now.found.split(func(f webhook.Finding) bool {
		if len(req.OldObject.Raw) == 0 {
			return len(in.own(f.Volume)) > 0
		}
		was, _ := old.spec.Find(f.Volume)
		return slices.Contains(old.found, f) || f.Template && replacesClaim(was) && old.meta.Labels[labelClaimsChecked] == ""
	})
	out.clean = !slices.ContainsFunc(now.found, func(f webhook.Finding) bool { return !f.Warning })
	for _, v := range now.spec.Volumes {
		if claim, before := now.claims[v.Name], old.claims[v.Name]; claim != before {
			out.problems = slices.Concat(out.problems, in.shared(v.Name, claim), in.switched(v.Name, claim, before))
		}
	}
	return out, nil
}

const templatesField = "volumeClaimTemplates"

// withTemplatesOf returns the completed workload with the volumeClaimTemplates of the submitted one.
func withTemplatesOf(submitted, completed []byte) ([]byte, error) {
	var from, to unstructured.Unstructured
	if err := errors.Join(from.UnmarshalJSON(submitted), to.UnmarshalJSON(completed)); err != nil {
		return nil, err
	}
	templates, found, err := unstructured.NestedFieldNoCopy(from.Object, "spec", templatesField)
	if err != nil || !found {
		return completed, err
	}
	if err := unstructured.SetNestedField(to.Object, templates, "spec", templatesField); err != nil {
		return nil, err
	}
	return to.MarshalJSON()
}

// markChecked adds labelClaimsChecked to a completed workload if Complete has removed a template.
func markChecked(submitted, completed []byte) ([]byte, error) {
	var from, to unstructured.Unstructured
	if err := errors.Join(from.UnmarshalJSON(submitted), to.UnmarshalJSON(completed)); err != nil {
		return nil, err
	}
	had, _, _ := unstructured.NestedSlice(from.Object, "spec", templatesField)
	if have, _, _ := unstructured.NestedSlice(to.Object, "spec", templatesField); len(have) == len(had) {
		return completed, nil
	}
	if err := unstructured.SetNestedField(to.Object, "true", "metadata", "labels", labelClaimsChecked); err != nil {
		return nil, fmt.Errorf("set label %s: %w", labelClaimsChecked, err)
	}
	return to.MarshalJSON()
}

// checkShrink refuses an update that lowers the size of volumes which exist: the workload's next
// pods would not start.
func (h *workloads) checkShrink(ctx context.Context, req admission.Request, now webhook.Workload, claimReader *claims) (problems []spec.Problem, err error) {
	old, err := h.inspect(ctx, req.OldObject.Raw, claimReader)
	if err != nil {
		return nil, err
	}
	for _, v := range now.Spec.Volumes {
		was, _ := old.spec.Find(v.Name)
		if v.Size >= was.Size {
			continue
		}
		in := inventory{slot: spec.Slot{Workload: now.Name}}
		if in.volumes, err = listVolumes(ctx, h.classes.cached, req.Namespace); err != nil {
			return nil, err
		}
		for _, o := range in.own(v.Name) {
			if problem, ok := errors.AsType[spec.Problem](v.CheckShrink(o.Name, o.Spec.Size, cmp.Or(spec.RequestedSize(o), was.Size))); ok {
				problems = append(problems, problem)
				break
			}
		}
	}
	return problems, nil
}
