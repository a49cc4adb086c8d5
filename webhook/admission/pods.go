package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// pods handles the admission of pods.
type pods struct {
	mode    webhook.Mode
	config  webhook.Config
	classes *classes
	places  placement
	permits permits
	events  events.EventRecorder

	selinuxLevels bool // see Config
}

// mutate injects a new pod, or keeps the injection of an updated one.
func (h *pods) mutate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	if req.Operation == admissionv1.Update && req.SubResource == "" {
		return keepInjection(req)
	}
	if req.Operation != admissionv1.Create || req.SubResource != "" {
		return admission.Allowed(""), unchanged
	}
	var object struct {
		Metadata metav1.ObjectMeta `json:"metadata"`
	}
	if err := json.Unmarshal(req.Object.Raw, &object); err != nil {
		return admission.Errored(http.StatusBadRequest, err), failed
	}
	submitted, warnings := req.Object.Raw, []string(nil)
	if h.mode == webhook.Node && isDebugCopy(&object.Metadata) {
		var err error
		if warnings, err = uninjectDebugCopy(&req); err != nil {
			return admission.Errored(http.StatusBadRequest, err), failed
		}
		maps.DeleteFunc(object.Metadata.Annotations, func(key, _ string) bool { return webhook.NamesVolumes(key) })
	}
	provisioned, err := h.provisionedClaims(ctx, req)
	if err != nil {
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up the pod's claims: %w", err)), failed
	}
	var lookup error
	places := h.places
	places.claims, places.live = provisioned, &onceReader{Reader: places.live}
	place := func(w webhook.Workload) (nodes []string, problems []spec.Problem) {
		pod := &corev1.Pod{ObjectMeta: object.Metadata, Spec: w.Template.Spec}
		pod.Namespace = req.Namespace
		nodes, problems, lookup = places.nodes(ctx, pod, w.Spec)
		return nodes, problems
	}
	claimReader := &claims{live: places.live, namespace: req.Namespace}
	options := webhook.Options{Mode: h.mode, Config: h.config, Place: place, Prefer: places.preference,
		SizeOfClaim: claimReader.size(ctx), OnFinding: ignoreFinding, Provisioned: provisioned.list()}
	options.Config.Workload = spec.WorkloadOf(&object.Metadata)
	if h.selinuxLevels {
		options.Config.SELinuxLevel = webhook.SELinuxLevelOf(req.Namespace)
	}
	var found findings
	if !madeByWorkload(&object.Metadata) {
		options.Claim, options.OnFinding = claimReader.get(ctx), found.add
	}
	now, result, problems, err := h.classes.inject(ctx, req.Object.Raw, options)
	var verdict claimVerdict
	if err == nil && len(result.Workloads) > 0 {
		object.Metadata.Namespace = req.Namespace
		verdict, err = h.checkClaims(ctx, object.Metadata, result.Workloads[0], found)
		problems = verdict.problems
	}
	if err == nil && len(problems)+len(result.Workloads) > 0 {
		var more []spec.Problem
		more, err = h.permits.problems(ctx, req.Namespace)
		problems = append(more, problems...)
	}
	switch {
	case err != nil || lookup != nil || claimReader.err != nil:
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up the pod's classes, volumes and claims: %w", cmp.Or(err, lookup, claimReader.err))), failed
	case len(problems) > 0 && provisioned.onlyUncertain() && !spec.Wanted(object.Metadata.Annotations):
		return admission.Allowed(""), unchanged // the claims may all belong to other drivers
	case len(problems) > 0:
		return refuse(problems), refused
	case string(now) == string(submitted):
		return admission.Allowed(""), unchanged
	}
	return admission.PatchResponseFromRaw(submitted, now).WithWarnings(append(warnings, verdict.warnings...)...), injected
}

// refuse returns a denial that lists all the problems.
func refuse(problems []spec.Problem) admission.Response {
	lines := spec.Lines(problems)
	text := "remora: " + lines[0]
	if len(lines) > 1 {
		text = fmt.Sprintf("remora: %d problems:\n- %s", len(problems), strings.Join(lines, "\n- "))
	}
	return admission.Denied(text)
}

// validate checks a pod after all mutating webhooks have run.
func (h *pods) validate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	pod := &corev1.Pod{}
	if err := json.Unmarshal(req.Object.Raw, pod); err != nil {
		return admission.Errored(http.StatusBadRequest, err), failed
	}
	now := corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec}
	if req.Operation == admissionv1.Update {
		old := &corev1.Pod{}
		if err := json.Unmarshal(req.OldObject.Raw, old); err != nil {
			return admission.Errored(http.StatusBadRequest, err), failed
		}
		if problems := webhook.VerifyUpdate(corev1.PodTemplateSpec{ObjectMeta: old.ObjectMeta, Spec: old.Spec}, now, h.config); len(problems) > 0 {
			return refuse(problems), refused
		}
		return admission.Allowed("").WithWarnings(ignoredAnnotationWarnings(old.Annotations, pod.Annotations)...), unchanged
	}
	if req.Operation != admissionv1.Create || req.SubResource != "" {
		return admission.Allowed(""), unchanged
	}
	good, bad, err := h.classes.all(ctx)
	if err != nil {
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up classes: %w", err)), failed
	}
	return h.verify(ctx, req, pod, now, good, bad)
}

// ignoredAnnotationWarnings warns about Remora annotations that were changed on an existing pod,
// where they have no effect.
func ignoredAnnotationWarnings(old, now map[string]string) (warnings []string) {
	for _, key := range slices.Sorted(maps.Keys(now)) {
		if was, there := old[key]; spec.Ours(key) && key != spec.KeyStatus && (!there || was != now[key]) {
			warnings = append(warnings, key+": has no effect on an existing pod; "+
				"fix: change the workload's template, or recreate the pod")
		}
	}
	return warnings
}

// verify checks that a new pod matches what its annotations request.
func (h *pods) verify(ctx context.Context, req admission.Request, pod *corev1.Pod, t corev1.PodTemplateSpec, good spec.Classes, bad map[string][]spec.Problem) (admission.Response, outcome) {
	// The claims come from the status annotation, because they may have changed since the injection.
	// The node plugin decides which claims the pod gets.
	var provisioned []spec.Provisioned
	if h.mode == webhook.Node {
		provisioned = webhook.ProvisionedOf(pod.Annotations)
	}
	if !spec.Wanted(pod.Annotations) && len(provisioned) == 0 || skipped(pod) != "" {
		if problems := webhook.VerifyPlain(t, h.mode); len(problems) > 0 {
			return refuse(problems), refused
		}
		if why := skipped(pod); why != "" {
			h.event(req, pod, "Skipped", "Skip", "not injected because %s", why)
		}
		return admission.Allowed(""), unchanged
	}
	known := webhook.ClassesIn(h.mode, good)
	_, hasDefault := good[spec.DefaultClass]
	unnamed := webhook.UnnamedClass(h.mode, &pod.Spec, hasDefault)
	s, problems := spec.Parse(pod.Annotations, known, unnamed)
	if found, err := h.classes.unknown(ctx, problems, known, bad); err != nil {
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up classes: %w", err)), failed
	} else if found {
		s, problems = spec.Parse(pod.Annotations, webhook.ClassesIn(h.mode, known), unnamed)
	}
	if problems = append(problems, fallbacks(pod.Annotations, s, bad)...); len(problems) > 0 {
		return refuse(explain(problems, bad)), refused
	}
	s = s.WithProvisioned(provisioned, known)
	problems, err := h.permits.problems(ctx, req.Namespace)
	if err != nil {
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: %w", err)), failed
	}
	if problems = append(problems, webhook.Verify(t, s, h.mode, h.config)...); len(problems) > 0 {
		return refuse(problems), refused
	}
	h.event(req, pod, "Injected", "Inject", "%s", injectedMessage(s))
	warnings := webhook.Warnings(t, s, h.mode)
	if len(s.Volumes) > 0 {
		warnings = append(warnings, generateNameWarnings(pod)...)
	}
	return admission.Allowed("").WithWarnings(warnings...), injected
}

// generateNameWarnings warns about a pod that has a generated name and no owner, because no later
// pod can find its volumes.
func generateNameWarnings(pod *corev1.Pod) []string {
	if len(pod.OwnerReferences) > 0 || !spec.Generated(pod) {
		return nil
	}
	return []string{spec.Problem{Key: "metadata.generateName", Value: pod.GenerateName, HasValue: true,
		What: "gives each pod a new name, so each pod gets empty volumes instead of its predecessor's volumes",
		Fix:  "set metadata.name, or create the pod through a StatefulSet, Deployment or Job"}.String()}
}

// skipped returns how a pod opted out of injection, or "" if it did not.
func skipped(pod *corev1.Pod) string {
	switch {
	case pod.Labels[spec.KeyInject] == "false":
		return "its label " + spec.KeyInject + ` is "false"`
	case pod.Annotations[spec.KeyInject] == "false":
		return "its annotation " + spec.KeyInject + ` is "false"`
	}
	return ""
}

// injectedMessage returns the message of the Injected event.
func injectedMessage(s spec.Spec) string {
	volumes := make([]string, len(s.Volumes))
	for i, v := range s.Volumes {
		volumes[i] = fmt.Sprintf("%s (class %s, %d bytes)", v.Name, v.Class, v.Size)
	}
	for _, p := range s.Provisioned {
		if p.Class == "" {
			volumes = append(volumes, p.Volume+" (a claim whose driver is not known yet)")
		} else {
			volumes = append(volumes, fmt.Sprintf("%s (a claim of class %s)", p.Volume, p.Class))
		}
	}
	return fmt.Sprintf("injected with %s", strings.Join(volumes, ", "))
}

// event records an event for a pod, except on a dry run. The pod already has its UID, because the
// API server assigns it before validation.
func (h *pods) event(req admission.Request, pod *corev1.Pod, reason, action, format string, args ...any) {
	if h.events == nil || req.DryRun != nil && *req.DryRun {
		return
	}
	const longest = 1000
	text := fmt.Sprintf(format, args...)
	if len(text) > longest {
		text = text[:longest]
	}
	about := &corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: req.Namespace, Name: pod.Name, UID: pod.UID}
	h.events.Eventf(about, nil, corev1.EventTypeNormal, reason, action, "%s", text)
}
