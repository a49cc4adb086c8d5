package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"gomodules.xyz/jsonpatch/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// strategies keeps the rollout of a Deployment from needing two pods on a volume that has one writer.
// It changes only fields that the user's manifest leaves out, because a GitOps tool would set the
// others back, or report them as drift.
type strategies struct {
	mode webhook.Mode
	live client.Reader
}

// defaultSurge is the API server's default for both maxSurge and maxUnavailable.
const defaultSurge = "25%"

func (h strategies) mutate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	var d appsv1.Deployment
	if err := json.Unmarshal(req.Object.Raw, &d); err != nil {
		return admission.Errored(http.StatusBadRequest, err), failed
	}
	rolling, pod := d.Spec.Strategy.RollingUpdate, &corev1.Pod{ObjectMeta: d.Spec.Template.ObjectMeta, Spec: d.Spec.Template.Spec}
	if rolling == nil || scaled(rolling.MaxSurge, true) == 0 || skipped(pod) != "" {
		return admission.Allowed(""), unchanged
	}
	why, annotated := "only one pod can own an annotated volume", pod.Annotations[spec.KeyVolumes] != ""
	if !annotated {
		// Several replicas write to their claim together anyway. With maxUnavailable, the rollout deletes
		// the old pod without waiting for the new one.
		if h.mode != webhook.Node || d.Spec.Replicas != nil && *d.Spec.Replicas > 1 || scaled(rolling.MaxUnavailable, false) > 0 {
			return admission.Allowed(""), unchanged
		}
		claim, err := h.singleWriterClaim(ctx, req.Namespace, pod)
		if err != nil {
			return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: look up the Deployment's claims: %w", err)), failed
		} else if claim == "" {
			return admission.Allowed(""), unchanged
		}
		why = "claim " + claim + " would otherwise have two writers"
	}
	if field, patch := stopOldPodFirst(&d); field != "" {
		return admission.Patched("", patch).WithWarnings(fmt.Sprintf("Remora set %s, so that a rollout stops the old pod "+
			"before it starts the new one: %s", field, why)), completed
	} else if annotated {
		return admission.Allowed(""), unchanged // workloads.validate refuses it, together with its other problems
	}
	return refuse([]spec.Problem{{Key: "spec.strategy.rollingUpdate.maxSurge", Value: rolling.MaxSurge.String(), HasValue: true,
		What:    "keeps the old pod until the new one is ready, but the new pod must wait for the old one to stop: " + why,
		Allowed: "0, or any value with maxUnavailable: 1",
		Fix:     "set spec.strategy.type: Recreate; or, if the pods may write together, use a ReadWriteMany claim"}}), refused
}

// scaled resolves maxSurge or maxUnavailable for one replica, as the Deployment controller does.
func scaled(v *intstr.IntOrString, roundUp bool) int {
	n, _ := intstr.GetScaledValueFromIntOrPercent(v, 1, roundUp) // the API server rejects an invalid value
	return n
}

// singleWriterClaim returns a claim of Remora that the pod writes to and that is not ReadWriteMany, or "".
// A claim that does not exist yet is found at the next update, which is the first to replace a pod.
func (h strategies) singleWriterClaim(ctx context.Context, namespace string, pod *corev1.Pod) (string, error) {
	l := claimLookup{live: &onceReader{Reader: h.live}, volumes: h.live, namespace: namespace, defaultClass: spec.ReplicatedClass}
	uses := slices.DeleteFunc(pvc.Uses(pod), func(u pvc.Use) bool { return !pvc.Writes(&pod.Spec, u.Claim) })
	found, err := lookUpAll(ctx, uses, l.classify)
	if i := slices.IndexFunc(found, func(c *podClaim) bool { return c != nil && c.singleWriter }); i >= 0 {
		return uses[i].Claim, nil
	}
	return "", err
}

// stopOldPodFirst returns the patch that removes the surge of a Deployment, and describes it. The
// description is empty if the user has chosen the surge.
func stopOldPodFirst(d *appsv1.Deployment) (string, jsonpatch.Operation) {
	rolling := d.Spec.Strategy.RollingUpdate
	switch {
	case rolling.MaxSurge.String() != defaultSurge || declares(d, "rollingUpdate", "maxSurge"):
		return "", jsonpatch.Operation{}
	case rolling.MaxUnavailable.String() == defaultSurge && !declares(d, "type") && !declares(d, "rollingUpdate", "maxUnavailable"):
		return "spec.strategy.type: Recreate",
			jsonpatch.NewOperation("replace", "/spec/strategy", appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType})
	case scaled(rolling.MaxUnavailable, true) == 0: // Kubernetes does not allow both to be 0
		return "", jsonpatch.Operation{}
	}
	return "spec.strategy.rollingUpdate.maxSurge: 0", jsonpatch.NewOperation("replace", "/spec/strategy/rollingUpdate/maxSurge", 0)
}

// declares reports whether an applied manifest has a field of spec.strategy. The object itself cannot
// tell, because the API server adds its defaults before admission.
func declares(d *appsv1.Deployment, field ...string) bool {
	has := func(document []byte, prefix string) bool {
		var fields map[string]any
		path := []string{prefix + "spec", prefix + "strategy"}
		for _, name := range field {
			path = append(path, prefix+name)
		}
		_ = json.Unmarshal(document, &fields) // a missing document declares nothing
		value, _, _ := unstructured.NestedFieldNoCopy(fields, path...)
		return value != nil
	}
	return has([]byte(d.Annotations[corev1.LastAppliedConfigAnnotation]), "") ||
		slices.ContainsFunc(d.ManagedFields, func(m metav1.ManagedFieldsEntry) bool {
			return m.Operation == metav1.ManagedFieldsOperationApply && m.FieldsV1 != nil && has(m.FieldsV1.GetRawBytes(), "f:")
		})
}
