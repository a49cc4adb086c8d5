package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/kernel"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	optIn   = "remora.dev/injection"
	driver  = "remora.dev"
	install = "kubectl apply --server-side -k manifests/overlays/self-signed (docs/start/install.md)"
	// reinstall is the fix for a missing component. Applying the manifests over a Helm release
	// would reset its values.
	reinstall = "install Remora again the way it was installed: helm upgrade --reuse-values, or " + install
	// oldestSupported is the first minor version of Kubernetes with native sidecars. fullySupported
	// is the first that accepts the unmodified manifests.
	oldestSupported, fullySupported = 28, 30
)

// checker collects the findings for one cluster.
type checker struct {
	api
	namespace    string // namespace in which Remora is installed
	privileged   bool   // sidecars create their own mounts, and there is no node plugin
	webhookPort  int32
	webhookReady bool
	all          []doctor.Finding
}

// Check inspects a cluster and returns the findings.
func Check(ctx context.Context, cfg *rest.Config) ([]doctor.Finding, error) {
	a, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	p := &checker{api: a, namespace: "remora-system", webhookPort: 9443}
	if !p.version(ctx) {
		return p.all, nil
	}
	if p.crds(ctx) && p.webhook(ctx) && !p.privileged {
		p.nodes(ctx)
	}
	p.namespaces(ctx)
	return p.all, nil
}

func (p *checker) report(level doctor.Level, about, text, fix string) {
	p.all = append(p.all, doctor.Finding{Level: level, About: about, Text: text, Fix: fix})
}

// reportUnreadable adds a warning for a check whose API request failed, usually for lack of
// permissions.
func (p *checker) reportUnreadable(about string, err error) {
	fix := "check the API server (kubectl get --raw /readyz), and run the check again"
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		fix = "use a kubeconfig with permission to read this resource"
	}
	p.report(doctor.Warns, about, "cannot be checked: "+err.Error(), fix)
}

func (p *checker) version(ctx context.Context) bool {
	var v version.Info
	if _, err := p.read(ctx, "/version", &v); err != nil {
		p.report(doctor.Stops, "API server", err.Error(), "check the address and the user in the kubeconfig: kubectl version")
		return false
	}
	minor, err := strconv.Atoi(strings.TrimRight(v.Minor, "+"))
	switch {
	case err == nil && v.Major == "1" && minor < oldestSupported:
		p.report(doctor.Stops, "Kubernetes", v.GitVersion+" has no native sidecars", fmt.Sprintf("upgrade the cluster to 1.%d or newer", fullySupported))
	case err == nil && v.Major == "1" && minor < fullySupported:
		p.report(doctor.Warns, "Kubernetes", v.GitVersion+" does not support all of the manifests",
			"see docs/start/install.md for what to omit; or upgrade to 1."+strconv.Itoa(fullySupported))
	default:
		p.report(doctor.Fine, "Kubernetes", v.GitVersion, "")
	}
	return true
}

// crds checks that Remora's CRDs are installed. It returns false only if one is known to be
// missing.
func (p *checker) crds(ctx context.Context) bool {
	for _, name := range []string{"volumes.remora.dev", "volumeclasses.remora.dev"} {
		var object metav1.PartialObjectMetadata
		found, err := p.read(ctx, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"+name, &object)
		if err != nil {
			p.reportUnreadable("definitions", err)
			return true
		}
		if !found {
			p.report(doctor.Stops, "definitions", "the CRD "+name+" is missing: Remora is not installed, or only partly", install)
			return false
		}
	}
	p.report(doctor.Fine, "definitions", "the Volume and VolumeClass CRDs are installed", "")
	return true
}

// webhook checks the webhook's configuration and Deployment. The method namespaces tests whether
// the API server can reach the webhook.
func (p *checker) webhook(ctx context.Context) bool {
	var hooks admissionv1.MutatingWebhookConfiguration
	found, err := p.read(ctx, "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/remora", &hooks)
	if err != nil {
		p.reportUnreadable("webhook", err)
		return true
	}
	if !found {
		p.report(doctor.Stops, "webhook", "the MutatingWebhookConfiguration is missing: pods get no volumes", reinstall)
		return false
	}
	for _, h := range hooks.Webhooks {
		if service := h.ClientConfig.Service; service != nil && service.Namespace != "" {
			p.namespace = service.Namespace
		}
		if len(h.ClientConfig.CABundle) == 0 {
			p.report(doctor.Stops, "webhook", h.Name+" has no certificate authority, so the API server cannot trust the webhook",
				"see why: kubectl -n "+p.namespace+" logs deployment/remora-webhook; with the overlay cert-manager: kubectl -n cert-manager get pods")
			return true
		}
	}
	var server appsv1.Deployment
	found, err = p.read(ctx, "/apis/apps/v1/namespaces/"+p.namespace+"/deployments/remora-webhook", &server)
	for _, c := range server.Spec.Template.Spec.Containers {
		p.privileged = p.privileged || slices.Contains(c.Args, "--mode="+string(webhook.Privileged))
		for _, port := range c.Ports {
			if port.Name == "webhook" {
				p.webhookPort = port.ContainerPort
			}
		}
	}
	p.webhookReady = server.Status.ReadyReplicas > 0
	switch {
	case err != nil:
		p.reportUnreadable("webhook", err)
	case !found:
		p.report(doctor.Stops, "webhook", "its Deployment is missing: annotated pods are refused", reinstall)
	case server.Status.ReadyReplicas == 0:
		p.report(doctor.Stops, "webhook", "no server is ready: annotated pods are refused", "see why: kubectl -n "+p.namespace+" describe pods -l app.kubernetes.io/name=remora-webhook")
	case server.Status.ReadyReplicas < server.Status.Replicas:
		p.report(doctor.Warns, "webhook", fmt.Sprintf("only %d of %d servers are ready: a rollout is in progress or has failed",
			server.Status.ReadyReplicas, server.Status.Replicas),
			"see why: kubectl -n "+p.namespace+" logs -l app.kubernetes.io/name=remora-webhook --prefix")
	default:
		p.report(doctor.Fine, "webhook", fmt.Sprintf("%d of %d servers are ready", server.Status.ReadyReplicas, server.Status.Replicas), "")
	}
	return true
}

// nodes checks for nodes on which pods cannot get volumes.
func (p *checker) nodes(ctx context.Context) {
	var nodes []corev1.Node
	registered := map[string]bool{}
	err := each(ctx, p.api, "/api/v1/nodes", func(n *corev1.Node) { nodes = append(nodes, *n) })
	if err == nil {
		err = each(ctx, p.api, "/apis/storage.k8s.io/v1/csinodes", func(n *storagev1.CSINode) {
			registered[n.Name] = slices.ContainsFunc(n.Spec.Drivers, func(d storagev1.CSINodeDriver) bool { return d.Name == driver })
		})
	}
	if err != nil {
		p.reportUnreadable("nodes", err)
		return
	}
	var without []string
	linux := 0
	for _, n := range nodes {
		if os := n.Labels[corev1.LabelOSStable]; os != "" && os != "linux" {
			continue
		}
		// A node that is down is not expected to run the plugin.
		if down(n) {
			continue
		}
		linux++
		if release := n.Status.NodeInfo.KernelVersion; kernel.ReleaseBefore(release, 5, 10) {
			p.report(doctor.Warns, "node "+n.Name, "has Linux "+release+", and volumes need 5.10 or newer",
				"upgrade its kernel, or keep pods off the node: kubectl cordon "+n.Name)
		}
		if !registered[n.Name] {
			without = append(without, n.Name)
		}
	}
	if linux == 0 {
		p.report(doctor.Stops, "nodes", "no Linux node is ready", "see why: kubectl describe nodes")
		return
	}
	if len(without) == 0 {
		p.report(doctor.Fine, "nodes", fmt.Sprintf("the node plugin is registered on all %d ready nodes", linux), "")
		return
	}
	level := doctor.Warns
	if len(without) == linux {
		level = doctor.Stops
	}
	p.report(level, "nodes", "pods with volumes do not start on "+strings.Join(without, ", ")+": the node plugin is not registered there",
		"see why: kubectl -n "+p.namespace+" get pods -o wide -l app.kubernetes.io/name=remora-node; "+
			"tainted nodes need tolerations, and a non-default kubelet directory needs its Kustomize component (docs/start/install.md#kubernetes-distributions)")
}

func down(n corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue
	})
}

// saveFirst is a warning to add to restart advice. A pod without a sidecar may have written to an
// emptyDir, which a restart deletes.
const saveFirst = "; the volumes start empty, so save what the pods have written first (kubectl cp)"

// namespaces checks for pods that request volumes but have none, and then tests injection with a
// dry-run pod in a namespace that has opted in.
func (p *checker) namespaces(ctx context.Context) {
	var spaces corev1.NamespaceList
	if _, err := p.read(ctx, "/api/v1/namespaces", &spaces); err != nil {
		p.reportUnreadable("namespaces", err)
		return
	}
	uninjected, waiting := p.notInjected(ctx), p.pendingClaims(ctx)
	var in []string
	for _, s := range spaces.Items {
		// A terminating namespace accepts no pods, and its existing pods are being deleted.
		if s.DeletionTimestamp != nil {
			continue
		}
		opted := s.Labels[optIn] == "enabled"
		if opted {
			in = append(in, s.Name)
		} else if claims := waiting[s.Name]; len(claims) > 0 {
			p.report(doctor.Stops, "namespace "+s.Name, "claims are Pending, because the namespace lacks the label: "+
				strings.Join(claims, ", "), fmt.Sprintf("kubectl label namespace %s %s=enabled --overwrite", s.Name, optIn))
		}
		names := uninjected[s.Name]
		switch {
		case len(names) == 0:
		case !opted:
			p.report(doctor.Stops, "namespace "+s.Name,
				"pods request volumes but have none, because the namespace lacks the label: "+strings.Join(names, ", "),
				fmt.Sprintf("kubectl label namespace %s %s=enabled --overwrite, then restart their workloads (kubectl -n %[1]s rollout restart ...)", s.Name, optIn)+saveFirst)
		default:
			p.report(doctor.Stops, "namespace "+s.Name,
				"pods request volumes but have none, because they are older than the label or the webhook: "+strings.Join(names, ", "),
				fmt.Sprintf("restart their workloads: kubectl -n %s rollout restart ...", s.Name)+saveFirst)
		}
	}
	if len(in) == 0 {
		p.report(doctor.Warns, "namespaces", "no active namespace has the label "+optIn+"=enabled: no pod gets volumes",
			"kubectl label namespace NAME "+optIn+"=enabled")
		return
	}
	p.tryPods(ctx, in)
}

// notInjected returns the names of the active pods that request volumes but have no sidecar, by
// namespace.
func (p *checker) notInjected(ctx context.Context) map[string][]string {
	names := map[string][]string{}
	err := each(ctx, p.api, "/api/v1/pods", func(pod *corev1.Pod) {
		if spec.LacksSidecar(pod) {
			names[pod.Namespace] = append(names[pod.Namespace], pod.Name)
		}
	})
	if err != nil {
		p.reportUnreadable("pods", err)
	}
	return names
}
