package admission

import (
	"encoding/json"
	"errors"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
)

// keepInjection handles the update of an injected pod; see webhook.KeepInjection.
func keepInjection(req admission.Request) (admission.Response, outcome) {
	var old, pod corev1.Pod
	if err := errors.Join(json.Unmarshal(req.OldObject.Raw, &old), json.Unmarshal(req.Object.Raw, &pod)); err != nil {
		return admission.Errored(http.StatusBadRequest, err), failed
	}
	// The patch is computed between two encodings of the same type, so that it keeps the fields of a newer Kubernetes.
	before, errBefore := json.Marshal(&pod)
	pod.Spec = webhook.KeepInjection(corev1.PodTemplateSpec{ObjectMeta: old.ObjectMeta, Spec: old.Spec}, pod.Spec)
	after, errAfter := json.Marshal(&pod)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return admission.Errored(http.StatusInternalServerError, err), failed
	}
	return admission.PatchResponseFromRaw(before, after), unchanged
}
