package cluster

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// maxTrials bounds the number of namespaces in which a pod is tried.
const maxTrials = 5

// tryPods creates an annotated pod as a dry run, which shows whether the API server reaches the
// webhook. A rejection that has nothing to do with Remora, such as by a quota, a policy or a
// namespace that is being deleted, shows nothing: then the next namespace is tried.
func (p *checker) tryPods(ctx context.Context, namespaces []string) {
	var unrelated error
	for _, namespace := range namespaces[:min(len(namespaces), maxTrials)] {
		about := "a pod in " + namespace
		var made corev1.Pod
		err := p.try(ctx, "/api/v1/namespaces/"+namespace+"/pods", trialPod(), &made)
		switch {
		case err == nil && slices.ContainsFunc(made.Spec.InitContainers, isSidecar):
			p.report(doctor.Fine, about, "would get its volume", "")
		case err == nil:
			p.report(doctor.Stops, about, "would get no sidecar, although it requests a volume",
				"make sure that the webhook's namespaceSelector matches this namespace: "+
					"kubectl get mutatingwebhookconfiguration remora -o yaml")
		case callFailed.MatchString(err.Error()):
			p.report(doctor.Stops, about, "would be refused: "+err.Error(), p.callFix(err.Error()))
		// The webhook rejected the pod, for example because of a class's size limits.
		case denied.MatchString(err.Error()):
			p.report(doctor.Warns, about, "with a volume of 1Gi would be rejected by Remora's webhook: "+err.Error(),
				"if the namespace is meant to allow such a pod, apply the fix in the message")
		default:
			unrelated = fmt.Errorf("in namespace %s: %w", namespace, err)
			continue
		}
		return
	}
	fix := "the error does not come from Remora's webhook; run the check again when a test pod can be created"
	if apierrors.IsForbidden(unrelated) && strings.Contains(unrelated.Error(), "cannot create resource") {
		fix = "use a kubeconfig that may create pods; the check creates none"
	}
	p.report(doctor.Warns, "webhook", "could not be tested, because the test pod was rejected "+unrelated.Error(), fix)
}

// The API server passes on webhook errors as text only.
var (
	callFailed = regexp.MustCompile(`failed calling webhook "[^"]*remora\.dev"`)
	denied     = regexp.MustCompile(`admission webhook "[^"]*remora\.dev" denied`)
)

// callFix returns the fix for the API server's failure to call the webhook.
func (p *checker) callFix(message string) string {
	has := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(message, text) })
	}
	pods := "kubectl -n " + p.namespace + " describe pods -l app.kubernetes.io/name=remora-webhook"
	switch {
	case has("x509: "):
		return "the Secret remora-webhook-tls needs an unexpired certificate for the name remora-webhook." + p.namespace +
			".svc, and the webhook configuration needs the CA that signed it: " +
			"helm upgrade ... --reuse-values --set caBundle=$(base64 -w0 ca.crt)"
	case has(`" not found`):
		return "the webhook's Service is missing: " + reinstall
	case has("deadline exceeded", "timeout", "Timeout", "no route to host") && p.webhookReady:
		return fmt.Sprintf("the webhook is ready, but the API server cannot reach it: allow the control plane to reach "+
			"port %d of its pods (private clusters have a firewall there), and check NetworkPolicies in %s; "+
			"if only some requests fail, check the CPU load of its nodes", p.webhookPort, p.namespace)
	}
	return "check the webhook's pods: " + pods
}

func isSidecar(c corev1.Container) bool { return c.Name == webhook.ContainerName }

func trialPod() corev1.Pod {
	return corev1.Pod{
		APIVersion: "v1", Kind: "Pod",
		Name:        "remora-doctor",
		Annotations: map[string]string{spec.KeyVolumes: "data", "data.remora.dev/size": "1Gi"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Name: "app", Image: "app", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
			SecurityContext: &corev1.SecurityContext{
				RunAsNonRoot: new(true), AllowPrivilegeEscalation: new(false),
				Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
				SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			},
		}}},
	}
}
