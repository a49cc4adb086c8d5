package admission

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// workloads handles the admission of objects that create pods. It applies the same checks as
// `remora inject`.
type workloads struct {
	mode    webhook.Mode
	config  webhook.Config
	classes *classes
	permits permits
	live    client.Reader // uncached reader for PersistentVolumeClaims
}

// mutate adds the undeclared volumes that the API server requires in a pod template, and removes
// the claim templates that Remora volumes replace.
func (h *workloads) mutate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	if req.SubResource != "" || req.Operation != admissionv1.Create && req.Operation != admissionv1.Update {
		return admission.Allowed(""), unchanged
	}
	if req.Operation == admissionv1.Update {
		if same, err := isIrrelevantUpdate(req.OldObject.Raw, req.Object.Raw); err != nil || same {
			return admission.Allowed(""), unchanged // validate reports the error
		}
	}
	claimReader := &claims{live: &onceReader{Reader: h.live}, namespace: req.Namespace}
	now, problems, err := webhook.Complete(req.Object.Raw, req.OldObject.Raw, claimReader.size(ctx))
	switch {
	case claimReader.err != nil:
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up the claim's size: %w", claimReader.err)), failed
	case err != nil:
		return admission.Errored(http.StatusBadRequest, err), failed
	case len(problems) > 0:
		return refuse(problems), refused
	}
	verdict, err := h.checkClaims(ctx, req, now, claimReader)
	if err == nil && verdict.clean {
		now, err = markChecked(req.Object.Raw, now)
	}
	switch {
	case err != nil:
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: check the workload's claims: %w", err)), failed
	case len(verdict.problems) > 0:
		return refuse(verdict.problems), refused
	case bytes.Equal(now, req.Object.Raw):
		return admission.Allowed("").WithWarnings(verdict.warnings...), unchanged
	}
	return admission.PatchResponseFromRaw(req.Object.Raw, now).WithWarnings(verdict.warnings...), completed
}

func (h *workloads) validate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	if req.SubResource != "" || req.Operation != admissionv1.Create && req.Operation != admissionv1.Update {
		return admission.Allowed(""), unchanged
	}
	if req.Operation == admissionv1.Update {
		same, err := isIrrelevantUpdate(req.OldObject.Raw, req.Object.Raw)
		if err != nil {
			return admission.Errored(http.StatusBadRequest, err), failed
		}
		if same {
			return admission.Allowed(""), unchanged
		}
	}
	claimReader := &claims{live: &onceReader{Reader: h.live}, namespace: req.Namespace}
	_, result, problems, err := h.classes.inject(ctx, req.Object.Raw, webhook.Options{Mode: h.mode, Config: h.config,
		SizeOfClaim: claimReader.size(ctx), OnFinding: ignoreFinding}) // mutate has checked the claims
	if err == nil && len(result.Workloads) > 0 {
		problems, err = h.checkShrink(ctx, req, result.Workloads[0], claimReader)
	}
	if err == nil && len(problems)+len(result.Workloads) > 0 {
		var more []spec.Problem
		more, err = h.permits.problems(ctx, req.Namespace)
		problems = append(more, problems...)
	}
	switch {
	case err != nil || claimReader.err != nil:
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up the workload's classes, volumes and claims: %w", cmp.Or(err, claimReader.err))), failed
	case len(problems) > 0:
		return refuse(problems), refused
	case len(result.Workloads) > 0:
		return admission.Allowed("").WithWarnings(result.Workloads[0].Warnings(h.mode)...), accepted
	}
	return admission.Allowed(""), unchanged
}

// isIrrelevantUpdate reports whether an update leaves the spec and the Remora annotations
// unchanged, or the workload is being deleted. Such updates must not be blocked, because
// controllers constantly update revision annotations and finalizers, even on invalid workloads that
// predate their namespace's opt-in.
func isIrrelevantUpdate(old, now []byte) (bool, error) {
	type object struct {
		Metadata metav1.ObjectMeta `json:"metadata"`
		Spec     json.RawMessage   `json:"spec"`
	}
	var o, n object
	if err := json.Unmarshal(old, &o); err != nil {
		return false, err
	}
	if err := json.Unmarshal(now, &n); err != nil {
		return false, err
	}
	ours := func(all map[string]string) map[string]string {
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(key, _ string) bool { return !spec.Ours(key) })
		return all
	}
	if n.Metadata.DeletionTimestamp != nil {
		return true, nil
	}
	return bytes.Equal(o.Spec, n.Spec) && maps.Equal(ours(o.Metadata.Annotations), ours(n.Metadata.Annotations)), nil
}
