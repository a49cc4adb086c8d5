package admission

import (
	"encoding/json"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/webhook"
)

// isDebugCopy reports whether `kubectl debug --copy-to` has submitted a pod with CSI volumes. It is the only
// command of kubectl that creates a pod without naming a field manager.
func isDebugCopy(pod *metav1.ObjectMeta) bool {
	return len(pod.OwnerReferences) == 0 && slices.ContainsFunc(pod.ManagedFields, func(m metav1.ManagedFieldsEntry) bool {
		return slices.Contains([]string{"kubectl", "kubectl.exe", "oc"}, m.Manager) && m.Operation == metav1.ManagedFieldsOperationUpdate &&
			m.FieldsV1 != nil && strings.Contains(m.FieldsV1.GetRawString(), `"f:csi"`)
	})
}

// uninjectDebugCopy removes the injection from the pod in a request, so that only its claims are injected again.
// An annotated volume has one pod, so a copy would otherwise get a new volume that nothing deletes.
func uninjectDebugCopy(req *admission.Request) (warnings []string, err error) {
	var pod corev1.Pod
	if err := json.Unmarshal(req.Object.Raw, &pod); err != nil {
		return nil, err
	}
	t, emptied, injected := webhook.Uninject(corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})
	if !injected {
		return nil, nil
	}
	for _, name := range emptied {
		warnings = append(warnings, "volume "+name+" is an empty directory in this copy, because only one pod can use an annotated "+
			"volume; to see its data, run kubectl debug without --copy-to")
	}
	pod.ObjectMeta, pod.Spec = t.ObjectMeta, t.Spec
	req.Object.Raw, err = json.Marshal(&pod)
	return warnings, err
}
