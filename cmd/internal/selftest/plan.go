package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// plan is what the self-test has read from the cluster before it changes anything.
type plan struct {
	storageClass string
	class        spec.Class
	settings     v1alpha1.VolumeClassSpec // of class; zero for a built-in class
	usable       []string                 // nodes that can take a replica, sorted
	unusable     []string                 // the other nodes, each with its reason
	// component is one of Remora's own pods, whose image and pull secrets the probes use.
	component *corev1.Pod
}

func (t *test) makePlan(ctx context.Context) (p plan, _ error) {
	if err := t.checkPermissions(ctx); err != nil {
		return p, err
	}
	var sc storagev1.StorageClass
	if err := t.objects.Get(ctx, client.ObjectKey{Name: t.StorageClass}, &sc); client.IgnoreNotFound(err) != nil {
		return p, err
	} else if sc.Provisioner != pvc.Driver {
		return p, fmt.Errorf("--storage-class %q does not exist, or belongs to another driver; allowed: a StorageClass "+
			"with the provisioner %s; fix: choose one from kubectl get storageclass", t.StorageClass, pvc.Driver)
	}
	cluster, err := admin.Connect(t.REST, "", io.Discard)
	if err != nil {
		return p, err
	}
	s, err := cluster.State(ctx)
	if err != nil {
		return p, err
	}
	return planFor(s, &sc)
}

func planFor(s *rules.State, sc *storagev1.StorageClass) (p plan, _ error) {
	_, hasDefault := s.Classes[spec.DefaultClass]
	name := cmp.Or(sc.Parameters[spec.AttrClass], webhook.UnnamedClass(webhook.Node, nil, hasDefault))
	class, known := spec.BuiltIn()[name]
	if settings, defined := s.Classes[name]; defined {
		var problems []spec.Problem
		class, problems = spec.NewClass(name, settings)
		known = len(problems) == 0
	}
	if !known {
		return p, fmt.Errorf("StorageClass %s names the VolumeClass %q, which is missing or invalid; fix: run kubectl remora doctor", sc.Name, name)
	}
	if sc.Parameters[spec.AttrMode] == string(spec.ModeBlock) && class.CheckBlock(namePrefix) != nil {
		return p, fmt.Errorf("class %s does not allow block-backed volumes in the self-test's namespace; "+
			"fix: run kubectl remora class allow-block %[1]s '%s*'", name, namePrefix)
	}
	p = plan{storageClass: sc.Name, class: class, settings: s.Classes[name]}
	for _, node := range slices.Sorted(maps.Keys(s.Nodes)) {
		if why := s.Unsuitable(node, name); why == "" {
			p.usable = append(p.usable, node)
		} else if s.Nodes[node].Object != nil {
			p.unusable = append(p.unusable, node+" is "+why)
		}
	}
	for _, pod := range s.OwnPods {
		if pod.Labels["app.kubernetes.io/name"] == "remora-controller" && rules.Ready(pod) {
			p.component = pod
			return p, nil
		}
	}
	return p, errors.New("no pod of Remora's controller is ready; fix: run kubectl remora doctor")
}

// judgeNodes reports whether there are enough nodes for the replicas of a volume.
func (p plan) judgeNodes() finding.Finding {
	const listed = 10
	needed := p.class.Replicas
	if p.class.Witness && len(p.settings.WitnessNodeSelector) == 0 {
		needed++
	}
	f := finding.Finding{Level: finding.Fine, About: "nodes",
		Text: fmt.Sprintf("%d can store replicas, and class %s needs %d", len(p.usable), p.class.Name, needed)}
	if len(p.unusable) > 0 {
		f.Text += "; " + strings.Join(p.unusable[:min(len(p.unusable), listed)], "; ")
	}
	if len(p.unusable) > listed {
		f.Text += fmt.Sprintf("; %d more are unusable", len(p.unusable)-listed)
	}
	if len(p.usable) < needed {
		f.Level, f.Text = finding.Stops, "too few usable nodes: only "+f.Text
		f.Fix = "add nodes, or make the listed ones usable; a class with a nodeSelector also uses tainted nodes (docs/operate/placement.md)"
	}
	return f
}

// checkPermissions fails before anything is created if the user could not finish or clean up.
func (t *test) checkPermissions(ctx context.Context) error {
	api, err := kubernetes.NewForConfig(t.REST)
	if err != nil {
		return err
	}
	var missing []string
	for _, need := range []authorizationv1.ResourceAttributes{
		{Verb: "create", Resource: "namespaces"}, {Verb: "delete", Resource: "namespaces"},
		{Verb: "create", Resource: "pods"}, {Verb: "create", Resource: "pods", Subresource: "portforward"},
		{Verb: "patch", Resource: "persistentvolumes"}, {Verb: "deletecollection", Resource: "secrets"},
		{Verb: "patch", Group: v1alpha1.Group, Resource: "volumes"},
		{Verb: "create", Group: v1alpha1.Group, Resource: "volumeclasses"}, {Verb: "delete", Group: v1alpha1.Group, Resource: "volumeclasses"},
	} {
		review, err := api.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx,
			&authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &need}}, metav1.CreateOptions{})
		if err != nil {
			return fmt.Errorf("check permissions: %w", err)
		} else if !review.Status.Allowed {
			missing = append(missing, need.Verb+" "+strings.TrimSuffix(need.Resource+"/"+need.Subresource, "/"))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the self-test needs these permissions in all namespaces: %s; fix: use an administrator's kubeconfig",
			strings.Join(missing, ", "))
	}
	return nil
}
