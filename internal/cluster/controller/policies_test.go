package controller_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

const system = "remora-system"

// TestServiceAccountsAreConfined sends dry-run requests as each of Remora's service accounts. What the
// components write must be admitted, and what would give them more privileges must be denied.
func TestServiceAccountsAreConfined(t *testing.T) {
	c := start(t)
	for _, name := range []string{"base/controller", "base/rbac-webhook", "overlays/self-signed/rbac", "base/injector/webhooks"} {
		c.apply(name)
	}
	c.create(&corev1.Namespace{Name: v1alpha1.KeysNamespace})
	c.create(&rbacv1.RoleBinding{Namespace: v1alpha1.KeysNamespace, Name: "writer",
		RoleRef:  rbacv1.RoleRef{Kind: "ClusterRole", Name: "remora-keys-writer"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: system, Name: "remora-controller"}}})
	for name, check := range map[string]func(*cluster){"guards": checkGuards, "images": checkImages,
		"Secrets": checkSecrets, "grants": checkGrants, "requests": checkRequests, "webhook configurations": checkWebhookConfigurations} {
		t.Run(name, func(t *testing.T) {
			sub := *c
			sub.t = t
			check(&sub)
		})
	}
}

func (c *cluster) dryRunAs(account string) client.Client {
	return client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: accounts + account}))
}

// newGuard returns the guard that the rules create for the controller in the manifests.
func (c *cluster) newGuard() *corev1.Pod {
	var own appsv1.Deployment
	var owner policyv1.PodDisruptionBudget
	require.NoError(c.t, c.Get(c.t.Context(), client.ObjectKey{Namespace: system, Name: "remora-controller"}, &own))
	require.NoError(c.t, c.Get(c.t.Context(), client.ObjectKey{Namespace: system, Name: rules.Guard}, &owner))
	state := &rules.State{Now: time.Now(), Self: &corev1.Pod{Spec: own.Spec.Template.Spec},
		Volumes: []*v1alpha1.VolumeObject{volumetest.Ready("db-0", "n1")},
		Nodes:   map[string]rules.Node{"n1": {Object: &corev1.Node{}}},
		Budgets: map[string]*policyv1.PodDisruptionBudget{rules.Guard: &owner}}
	for _, a := range rules.New(rules.Defaults()).Decide(state) {
		if pod, ok := a.Object.(*corev1.Pod); ok && a.Verb == rules.Create {
			return pod
		}
	}
	require.FailNow(c.t, "the rules create no guard")
	return nil
}

func checkGuards(c *cluster) {
	own, guard := c.dryRunAs("remora-controller"), c.newGuard()
	create := func(change func(*corev1.Pod)) error {
		pod := guard.DeepCopy()
		change(pod)
		return own.Create(c.t.Context(), pod)
	}
	c.refuses("node's namespaces", func() error { return create(func(p *corev1.Pod) { p.Spec.HostPID = true }) })
	require.NoError(c.t, create(func(*corev1.Pod) {}))
	require.NoError(c.t, create(func(p *corev1.Pod) { // as an older controller creates it during an upgrade
		p.Name, p.Annotations, p.Spec.Containers[0].Image = "remora-guard-n1", nil, "remora:old"
		p.Spec.ServiceAccountName = "remora-controller"
		p.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	}))
	require.NoError(c.t, create(func(p *corev1.Pod) { // as OpenShift and injectors of agents change it
		p.Spec.SecurityContext.SELinuxOptions = &corev1.SELinuxOptions{Level: "s0:c1,c2"}
		p.Spec.InitContainers = []corev1.Container{{Name: "agent", Image: "agent"}}
		p.Spec.Volumes = []corev1.Volume{{Name: "agent", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
	}))

	withContext := func(s corev1.SecurityContext) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers[0].SecurityContext = &s }
	}
	withVolume := func(s corev1.VolumeSource) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: s}} }
	}
	for name, change := range map[string]func(*corev1.Pod){
		"another name":        func(p *corev1.Pod) { p.Name = "other" },
		"the webhook's label": func(p *corev1.Pod) { p.Labels["app.kubernetes.io/name"] = "remora-webhook" },
		"another account":     func(p *corev1.Pod) { p.Spec.ServiceAccountName = "remora-node" },
		"host network":        func(p *corev1.Pod) { p.Spec.HostNetwork = true },
		"host IPC":            func(p *corev1.Pod) { p.Spec.HostIPC = true },
		"host port": func(p *corev1.Pod) {
			p.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: 1, HostPort: 1}}
		},
		"host path":    withVolume(corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/data"}}),
		"CSI volume":   withVolume(corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{Driver: "remora.dev"}}),
		"privileged":   withContext(corev1.SecurityContext{Privileged: new(true)}),
		"capability":   withContext(corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"SYS_ADMIN"}}}),
		"SELinux type": withContext(corev1.SecurityContext{SELinuxOptions: &corev1.SELinuxOptions{Type: "spc_t"}}),
		"no seccomp": func(p *corev1.Pod) {
			p.Spec.SecurityContext.SeccompProfile.Type = corev1.SeccompProfileTypeUnconfined
		},
		"privileged init container": func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "init",
				SecurityContext: &corev1.SecurityContext{Privileged: new(true)}}}
		},
	} {
		require.ErrorContains(c.t, create(change), "guard-pods.remora.dev", name)
	}

	c.create(guard)
	label := func(pod *corev1.Pod, key, value string) error {
		return c.patch(own, pod, `{"metadata":{"labels":{"`+key+`":"`+value+`"}}}`)
	}
	require.NoError(c.t, label(guard, rules.LabelMayGo, "true"))
	require.ErrorContains(c.t, label(guard, "app.kubernetes.io/name", "remora-webhook"), "guard-pods.remora.dev")
	require.NoError(c.t, own.Delete(c.t.Context(), guard))
	plugin := &corev1.Pod{Namespace: system, Name: "remora-node-x",
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "node", Image: "remora"}}}}
	c.create(plugin)
	require.ErrorContains(c.t, label(plugin, "app.kubernetes.io/name", rules.Guard), "guard-pods.remora.dev")
	require.ErrorContains(c.t, c.patch(own, plugin, `{"spec":{"containers":[{"name":"node","image":"other"}]}}`), "denied request")
}

func (c *cluster) patch(as client.Client, pod *corev1.Pod, patch string) error {
	return as.Patch(c.t.Context(), pod.DeepCopy(), client.RawPatch(types.StrategicMergePatchType, []byte(patch)))
}

func checkImages(c *cluster) {
	own := c.dryRunAs("remora-controller")
	injected := func(name string, privileged bool) *corev1.Pod {
		pod := &corev1.Pod{Namespace: "shop", Name: name, Annotations: map[string]string{spec.KeyStatus: "{}"},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}},
				InitContainers: []corev1.Container{{Name: "setup", Image: "app"},
					{Name: "remora", Image: "remora", SecurityContext: &corev1.SecurityContext{Privileged: &privileged}}}}}
		c.create(pod)
		return pod
	}
	setImage := func(pod *corev1.Pod, list, container string) error {
		return c.patch(own, pod, `{"spec":{"`+list+`":[{"name":"`+container+`","image":"other"}]}}`)
	}
	const why = "only change the image of an unprivileged sidecar"
	pod := injected("db-0", false)
	c.refuses(why, func() error { return setImage(pod, "containers", "app") })
	require.ErrorContains(c.t, setImage(pod, "initContainers", "setup"), why)
	require.ErrorContains(c.t, setImage(injected("db-1", true), "initContainers", "remora"), why)
	require.NoError(c.t, setImage(pod, "initContainers", "remora"))
}

func checkSecrets(c *cluster) {
	const keyType, token, certificate = "remora.dev/volume-key", corev1.SecretTypeServiceAccountToken, corev1.SecretTypeTLS
	ctx, key := c.t.Context(), volume.KeySecret("1")
	secret := func(namespace, name string, kind corev1.SecretType) *corev1.Secret {
		return &corev1.Secret{Type: kind, Data: map[string][]byte{corev1.TLSCertKey: nil, corev1.TLSPrivateKeyKey: nil},
			Namespace: namespace, Name: name,
			Annotations: map[string]string{corev1.ServiceAccountNameKey: "remora-node"}}
	}
	for _, account := range []struct {
		name             string
		admitted, denied []*corev1.Secret
	}{
		{"remora-controller",
			[]*corev1.Secret{secret(system, key, keyType), secret(v1alpha1.KeysNamespace, key, keyType),
				secret(v1alpha1.KeysNamespace, key, ""), secret(v1alpha1.KeysNamespace, delivery.IdentitySecret, "")},
			[]*corev1.Secret{secret(system, key, token), secret(v1alpha1.KeysNamespace, delivery.IdentitySecret, token),
				secret(system, "bucket", ""), secret(system, "remora-webhook-tls", certificate)}},
		{"remora-webhook", []*corev1.Secret{secret(system, "remora-webhook-tls", certificate)},
			[]*corev1.Secret{secret(system, "remora-webhook-tls", token), secret(system, key, certificate)}},
	} {
		as := c.dryRunAs(account.name)
		for _, s := range account.denied {
			c.refuses("denied request", func() error { return as.Create(ctx, s.DeepCopy()) })
		}
		for _, s := range account.admitted {
			c.until(account.name+" may create "+s.Name, func() bool { return as.Create(ctx, s.DeepCopy()) == nil })
		}
	}

	own, stored, credentials := c.dryRunAs("remora-controller"), secret(system, key, keyType), secret(system, "bucket", "")
	c.create(stored)
	c.create(credentials)
	require.NoError(c.t, own.Update(ctx, stored))
	require.NoError(c.t, own.Delete(ctx, stored))
	require.ErrorContains(c.t, own.Update(ctx, credentials), "only write its own Secrets")
	require.ErrorContains(c.t, own.Delete(ctx, credentials), "only write its own Secrets")
}

func checkWebhookConfigurations(c *cluster) {
	webhook, named := c.dryRunAs("remora-webhook"), metav1.ObjectMeta{Name: "remora"}
	for _, o := range []client.Object{&admissionv1.MutatingWebhookConfiguration{ObjectMeta: named},
		&admissionv1.ValidatingWebhookConfiguration{ObjectMeta: named}} {
		patch := func(operation string) error {
			return webhook.Patch(c.t.Context(), o.DeepCopyObject().(client.Object), client.RawPatch(types.JSONPatchType, []byte("["+operation+"]")))
		}
		for _, operation := range []string{
			`{"op": "remove", "path": "/webhooks/0/namespaceSelector"}`,
			`{"op": "remove", "path": "/webhooks/0"}`,
			`{"op": "replace", "path": "/webhooks/0/rules/0/resources", "value": ["secrets"]}`,
			`{"op": "replace", "path": "/webhooks/0/clientConfig/service/name", "value": "other"}`,
		} {
			c.refuses("may not change which requests", func() error { return patch(operation) })
		}
		require.NoError(c.t, patch(`{"op": "add", "path": "/webhooks/0/clientConfig/caBundle", "value": "YQ=="}`))
	}
}

func checkGrants(c *cluster) {
	ctx := c.t.Context()
	plugin := func(node string) client.Client {
		return client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: accounts + "remora-node",
			Extra: map[string][]string{"authentication.kubernetes.io/node-name": {node}}}))
	}
	o := volumetest.Ready("granted", "n1", "n2", "n3")
	o.Status.Grants.Nodes = []string{"n4"}
	c.create(o)
	update := func(node string, change func(*v1alpha1.VolumeObject)) error {
		changed := o.DeepCopy()
		change(changed)
		return plugin(node).Update(ctx, changed)
	}
	join := func(o *v1alpha1.VolumeObject) { o.Status.AssignedNode = "n5" }
	c.refuses("node n5 has no grant", func() error { return update("n5", join) })
	require.NoError(c.t, update("n2", join))
	require.NoError(c.t, update("n4", join))
	for name, change := range map[string]func(*v1alpha1.VolumeObject){
		"class":      func(o *v1alpha1.VolumeObject) { o.Spec.Class = "other" },
		"grants":     func(o *v1alpha1.VolumeObject) { o.Status.Grants.Classes = []string{"other"} },
		"generation": func(o *v1alpha1.VolumeObject) { o.Status.Generation = 0 },
		"source":     func(o *v1alpha1.VolumeObject) { o.Spec.From = "other" },
		"owner": func(o *v1alpha1.VolumeObject) {
			o.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "p", UID: "p"}}
		},
	} {
		require.Error(c.t, update("n1", change), name)
	}
	fresh := volumetest.Ready("new", "n1")
	require.ErrorContains(c.t, plugin("n1").Create(ctx, fresh.DeepCopy()), "status.proposedBy")
	fresh.Status.ProposedBy = "n1"
	require.ErrorContains(c.t, plugin("n2").Create(ctx, fresh.DeepCopy()), "status.proposedBy")
	require.NoError(c.t, plugin("n1").Create(ctx, fresh.DeepCopy()))
	c.create(fresh)
	fresh.Status.ProposedBy = ""
	require.ErrorContains(c.t, plugin("n1").Update(ctx, fresh), "has no grant")

	require.NoError(c.t, plugin("n1").Create(ctx, delivery.Requests{}.ConfigMap(system, "n1")))
	require.ErrorContains(c.t, plugin("n2").Create(ctx, delivery.Requests{}.ConfigMap(system, "n1")), "of its own node")
	require.ErrorContains(c.t, plugin("n1").Create(ctx, delivery.Delivery{}.ConfigMap(system, "n1")), "of its own node")
	require.True(c.t, apierrors.IsForbidden(plugin("n1").Get(ctx, client.ObjectKey{Namespace: system, Name: "any"}, &corev1.Secret{})))
}

func checkRequests(c *cluster) {
	c.create(&rbacv1.RoleBinding{Namespace: "shop", Name: "tenant",
		RoleRef:  rbacv1.RoleRef{Kind: "ClusterRole", Name: "remora-edit-volumes"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: "tenant"}}})
	tenant, o := client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: "tenant"})), volumetest.Ready("own", "n1", "n2", "n3")
	c.create(o)
	patch := func(text string) error {
		return tenant.Patch(c.t.Context(), o.DeepCopy(), client.RawPatch(types.MergePatchType, []byte(text)))
	}
	for _, text := range []string{`{"spec":{"class":"other"}}`, `{"spec":{"replicas":1}}`, `{"spec":{"size":2147483648}}`,
		`{"spec":{"keepFor":"9h"}}`, `{"metadata":{"annotations":{"remora.dev/accept-loss":"1"}}}`, `{"metadata":{"labels":null}}`} {
		c.refuses("only an administrator may change", func() error { return patch(text) })
	}
	require.Error(c.t, patch(`{"status":{"grants":{"nodes":["n4"]}}}`))
	require.NoError(c.t, patch(`{"metadata":{"annotations":{"remora.dev/size":"2Gi"}}}`))
	require.NoError(c.t, patch(`{"spec":{"reclaim":"Retain"}}`))
	require.NoError(c.t, tenant.Delete(c.t.Context(), o))
}
