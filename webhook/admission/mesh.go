package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gomodules.xyz/jsonpatch/v2"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// meshConfiguration returns the name of the webhook configuration for PathMesh. The API server calls
// configurations in the order of their names, and this one must precede those of Istio and Linkerd.
func meshConfiguration(configuration string) string { return "00-" + configuration + "-mesh" }

// excludeFromMesh annotates a new pod so that service meshes do not proxy its replication. It rejects
// nothing, because mutate reports all problems later.
func (h *pods) excludeFromMesh(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	var pod corev1.Pod
	if req.Operation != admissionv1.Create || req.SubResource != "" || json.Unmarshal(req.Object.Raw, &pod) != nil || skipped(&pod) != "" {
		return admission.Allowed(""), unchanged
	}
	s, err := h.requestedVolumes(ctx, req, &pod)
	if err != nil {
		return admission.Allowed("").WithWarnings(fmt.Sprintf("remora: a service mesh may proxy the replication of this pod: %v", err)), failed
	}
	missing := webhook.MeshExclusions(pod.Annotations, s, h.mode)
	if len(missing) == 0 {
		return admission.Allowed(""), unchanged
	} else if len(pod.Annotations) == 0 {
		return admission.Patched("", jsonpatch.NewOperation("add", "/metadata/annotations", missing)), injected
	}
	var patch []jsonpatch.Operation
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		patch = append(patch, jsonpatch.NewOperation("add", "/metadata/annotations/"+strings.ReplaceAll(key, "/", "~1"), missing[key]))
	}
	return admission.Patched("", patch...), injected
}

// requestedVolumes returns the annotated volumes and the claims of a pod, which may be invalid.
func (h *pods) requestedVolumes(ctx context.Context, req admission.Request, pod *corev1.Pod) (spec.Spec, error) {
	claims, err := h.provisionedClaims(ctx, req)
	if err != nil {
		return spec.Spec{}, fmt.Errorf("look up the pod's claims: %w", err)
	}
	own, _, err := h.classes.all(ctx)
	if err != nil {
		return spec.Spec{}, fmt.Errorf("look up classes: %w", err)
	}
	known := webhook.ClassesIn(h.mode, own)
	_, hasDefault := own[spec.DefaultClass]
	s, _ := spec.Parse(pod.Annotations, known, webhook.UnnamedClass(h.mode, &pod.Spec, hasDefault))
	return s.WithProvisioned(claims.list(), known), nil
}
