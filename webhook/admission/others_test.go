package admission

import (
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrladmission "sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// vendor registers a third-party mutating webhook that applies change to every pod in a namespace.
// Its name starts with "zz" so that it runs after Remora's webhook. again is its reinvocation
// policy.
func vendor(t *testing.T, k *k8s, ns string, again admissionregistrationv1.ReinvocationPolicyType, change func(*corev1.Pod)) {
	cert, key, err := k.server.Certificate("127.0.0.1")
	require.NoError(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	require.NoError(t, err)
	s := httptest.NewUnstartedServer(&ctrladmission.Webhook{Handler: ctrladmission.HandlerFunc(func(_ ctx, req ctrladmission.Request) ctrladmission.Response {
		pod := &corev1.Pod{}
		if err := json.Unmarshal(req.Object.Raw, pod); err != nil {
			return ctrladmission.Errored(http.StatusBadRequest, err)
		}
		change(pod)
		now, err := json.Marshal(pod)
		if err != nil {
			return ctrladmission.Errored(http.StatusBadRequest, err)
		}
		return ctrladmission.PatchResponseFromRaw(req.Object.Raw, now)
	})})
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.StartTLS()
	t.Cleanup(s.Close)
	url, fail, none, scope := s.URL, admissionregistrationv1.Fail, admissionregistrationv1.SideEffectClassNone, admissionregistrationv1.NamespacedScope
	seconds := int32(30)
	c := &admissionregistrationv1.MutatingWebhookConfiguration{}
	c.Name = "zz-vendor-" + ns
	c.Webhooks = []admissionregistrationv1.MutatingWebhook{{
		Name: "pods.vendor.example", AdmissionReviewVersions: []string{"v1"}, FailurePolicy: &fail, SideEffects: &none, TimeoutSeconds: &seconds, ReinvocationPolicy: &again,
		ClientConfig: admissionregistrationv1.WebhookClientConfig{URL: &url, CABundle: k.server.CA},
		Rules: []admissionregistrationv1.RuleWithOperations{{Operations: []admissionregistrationv1.OperationType{admissionregistrationv1.Create},
			APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"pods"}, Scope: &scope}},
	}}
	c.Webhooks[0].NamespaceSelector = inNamespace(ns)
	require.NoError(t, k.client.Create(t.Context(), c))
	t.Cleanup(func() { _ = k.client.Delete(background(), c) })
	// Wait until the API server calls the new webhook, using a pod without Remora annotations.
	eventually(t, func() error {
		probe := annotated(ns, "probe", map[string]string{"vendor": "probe"})
		probe.Spec.Volumes = []corev1.Volume{{Name: "data"}}
		if err := k.client.Create(t.Context(), probe, client.DryRunAll); err != nil {
			return err
		}
		if probe.Labels["vendor"] != "was-here" {
			return errNotCalled
		}
		return nil
	})
}

// TestOtherWebhooks checks that another webhook's changes to an injected pod are repaired if that
// webhook runs once, and rejected if it reapplies them on reinvocation.
func TestOtherWebhooks(t *testing.T) {
	k := realCluster(t)
	here := func(p *corev1.Pod) {
		if p.Labels == nil {
			p.Labels = map[string]string{}
		}
		p.Labels["vendor"] = "was-here"
	}
	sidecar := func(p *corev1.Pod) *corev1.Container {
		for i := range p.Spec.InitContainers {
			if p.Spec.InitContainers[i].Name == "remora" {
				return &p.Spec.InitContainers[i]
			}
		}
		return &corev1.Container{}
	}
	first := func(c corev1.Container) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			for _, have := range p.Spec.InitContainers {
				if have.Name == c.Name {
					return
				}
			}
			c.Image, c.SecurityContext = "vendor", restricted().Containers[0].SecurityContext
			p.Spec.InitContainers = append([]corev1.Container{c}, p.Spec.InitContainers...)
		}
	}
	const once, reinvoked = admissionregistrationv1.NeverReinvocationPolicy, admissionregistrationv1.IfNeededReinvocationPolicy
	for name, c := range map[string]struct {
		change  func(*corev1.Pod)
		again   admissionregistrationv1.ReinvocationPolicyType
		refusal string
	}{
		"removes restartPolicy once":       {func(p *corev1.Pod) { sidecar(p).RestartPolicy = nil }, once, ""},
		"removes restartPolicy repeatedly": {func(p *corev1.Pod) { sidecar(p).RestartPolicy = nil }, reinvoked, "restartPolicy"},
		"changes the image":                {func(p *corev1.Pod) { sidecar(p).Image = "mirror.example/" + image }, reinvoked, `.image: "mirror.example/remora:test": was changed after the injection`},
		"changes the user": {func(p *corev1.Pod) {
			if sc := sidecar(p).SecurityContext; sc != nil {
				sc.RunAsUser = new(int64(1000))
			}
		}, reinvoked, `securityContext: "runAsUser": was changed after the injection`},
		"removes the sidecar": {func(p *corev1.Pod) {
			if len(p.Spec.InitContainers) > 0 {
				p.Spec.InitContainers = nil
			}
		}, reinvoked, "sidecar"},
		"prepends an init container": {first(corev1.Container{Name: "mesh", RestartPolicy: new(corev1.ContainerRestartPolicyAlways)}), reinvoked, ""},
		"prepends an init container that mounts the volume": {func(p *corev1.Pod) {
			if p.Annotations["remora.dev/status"] != "" {
				first(corev1.Container{Name: "seed", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}})(p)
			}
			for i, c := range p.Spec.InitContainers { // move the init container back to the front
				if c.Name == "seed" {
					p.Spec.InitContainers[0], p.Spec.InitContainers[i] = p.Spec.InitContainers[i], p.Spec.InitContainers[0]
				}
			}
		}, reinvoked, `spec.initContainers[seed]: "data": is mounted by an init container that runs before the sidecar`},
		"mounts the sidecar's volume": {func(p *corev1.Pod) {
			if p.Annotations["remora.dev/status"] == "" || len(p.Spec.Containers[0].VolumeMounts) > 1 {
				return
			}
			p.Spec.Containers[0].VolumeMounts = append(p.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "remora-disks", MountPath: "/steal"})
		}, reinvoked, `"remora-disks": is a volume reserved for the sidecar`},
		"adds environment": {func(p *corev1.Pod) {
			if c := sidecar(p); len(c.Env) == 4 {
				c.Env = append(c.Env, corev1.EnvVar{Name: "VENDOR", Value: "x"})
			}
		}, once, ""},
	} {
		t.Run(name, func(t *testing.T) {
			ns := k.namespace(t)
			vendor(t, k, ns, c.again, func(p *corev1.Pod) { here(p); c.change(p) })
			pod := annotated(ns, "p", nil)
			err := k.client.Create(t.Context(), pod)
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "was-here", pod.Labels["vendor"])
			require.Equal(t, corev1.ContainerRestartPolicyAlways, *sidecar(pod).RestartPolicy)
			require.Equal(t, image, sidecar(pod).Image)
		})
	}
}

// TestWithoutWebhook checks that only pods that request volumes are rejected while the webhook is
// down. If the webhook configuration is missing too, the API server's admission policy rejects such
// pods.
func TestWithoutWebhook(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	running := annotated(ns, "running", nil)
	running.Finalizers = []string{"batch.kubernetes.io/job-tracking"}
	require.NoError(t, k.client.Create(t.Context(), running))
	require.NoError(t, k.stop())
	t.Cleanup(func() { k.run(t); require.NoError(t, k.waitForWebhook(background())) })

	c := &admissionregistrationv1.MutatingWebhookConfiguration{}
	require.NoError(t, k.client.Get(t.Context(), client.ObjectKey{Name: "remora"}, c))
	before := c.DeepCopy()
	t.Cleanup(func() {
		now := &admissionregistrationv1.MutatingWebhookConfiguration{}
		require.NoError(t, k.client.Get(background(), client.ObjectKey{Name: "remora"}, now))
		now.Webhooks = before.Webhooks
		require.NoError(t, k.client.Update(background(), now))
	})
	require.ErrorContains(t, k.client.Create(t.Context(), annotated(ns, "p", nil)), "failed calling webhook")
	no := annotated(ns, "no", nil)
	no.Labels = map[string]string{"remora.dev/inject": "false"}
	no.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	require.NoError(t, k.client.Create(t.Context(), no), "an opted-out pod does not depend on the webhook")
	byAnnotation := annotated(ns, "no-too", nil)
	byAnnotation.Annotations["remora.dev/inject"] = "false"
	byAnnotation.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	require.NoError(t, k.client.Create(t.Context(), byAnnotation))
	plain := annotated(ns, "plain", map[string]string{"a": "b"})
	plain.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	require.NoError(t, k.client.Create(t.Context(), plain))

	// Controllers can still update the metadata of running pods, but changes that the webhook
	// validates are blocked. A workload with undeclared volumes is also blocked, because the API
	// server would otherwise reject it with a misleading error.
	patch := func(text string) error {
		return k.client.Patch(t.Context(), running.DeepCopy(), client.RawPatch("application/strategic-merge-patch+json", []byte(text)))
	}
	require.NoError(t, patch(`{"metadata":{"labels":{"a":"b"},"annotations":{"a":"b"},"$deleteFromPrimitiveList/finalizers":["batch.kubernetes.io/job-tracking"]}}`))
	require.NoError(t, patch(`{"spec":{"containers":[{"name":"app","image":"app:2"}]}}`))
	for _, text := range []string{`{"spec":{"initContainers":[{"name":"remora","image":"remora:v2"}]}}`, `{"metadata":{"annotations":{"remora.dev/status":null}}}`, `{"metadata":{"annotations":{"data.remora.dev/size":"2Gi"}}}`} {
		require.ErrorContains(t, patch(text), `failed calling webhook "pods.remora.dev"`, text)
	}
	early := deployment(ns, "early")
	early.Spec.Template.Spec.Volumes = nil
	require.ErrorContains(t, k.client.Create(t.Context(), early), `failed calling webhook "workloads.remora.dev"`)
	early.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	require.NoError(t, k.client.Create(t.Context(), early), "the workload is accepted; only its pods need the webhook")

	// Make the webhooks match no pod, as if their configurations had been deleted.
	require.NoError(t, k.client.Get(t.Context(), client.ObjectKey{Name: "remora"}, c))
	c.Webhooks[0].NamespaceSelector = inNamespace("nowhere")
	require.NoError(t, k.client.Update(t.Context(), c))
	v := &admissionregistrationv1.ValidatingWebhookConfiguration{}
	require.NoError(t, k.client.Get(t.Context(), client.ObjectKey{Name: "remora"}, v))
	hooks := v.DeepCopy().Webhooks
	for i := range v.Webhooks {
		v.Webhooks[i].NamespaceSelector = inNamespace("nowhere")
	}
	require.NoError(t, k.client.Update(t.Context(), v))
	t.Cleanup(func() {
		now := &admissionregistrationv1.ValidatingWebhookConfiguration{}
		require.NoError(t, k.client.Get(background(), client.ObjectKey{Name: "remora"}, now))
		now.Webhooks = hooks
		require.NoError(t, k.client.Update(background(), now))
	})
	eventually(t, func() error {
		pod := annotated(ns, "q", nil)
		pod.Spec.Volumes = []corev1.Volume{{Name: "data"}}
		return wantError(k.client.Create(t.Context(), pod, client.DryRunAll), "the pod asks for Remora volumes and was not injected")
	})
}
