package spec

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// WorkloadVariable is the sidecar's environment variable with the result of WorkloadOf, for telemetry.
const WorkloadVariable = "REMORA_WORKLOAD"

// WorkloadOf returns the KIND/NAME of what has created a pod, or "" for a bare pod.
func WorkloadOf(pod *metav1.ObjectMeta) string {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return ""
	} else if name, hashed := strings.CutSuffix(owner.Name, "-"+pod.Labels["pod-template-hash"]); hashed {
		return "Deployment/" + name
	}
	return owner.Kind + "/" + owner.Name
}
