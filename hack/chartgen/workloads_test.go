package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// workloads renders the chart with the values of a YAML document, and returns the workloads by component.
// The fields that the tests use are the same in every kind of workload.
func workloads(t *testing.T, values string) map[string]appsv1.Deployment {
	var given node
	require.NoError(t, yaml.Unmarshal([]byte(values), &given))
	changes, _ := given["localBucket"].(node)
	given["localBucket"] = localBucket(t, changes)
	require.Empty(t, schemaErrors(t, given))
	all := map[string]appsv1.Deployment{}
	for id, object := range render(t, allTemplates(t)+"\n---\n"+readTemplate(t, "localbucket.yaml"), given) {
		if object["apiVersion"] == "apps/v1" {
			text, err := yaml.Marshal(object)
			require.NoError(t, err)
			var w appsv1.Deployment
			require.NoError(t, yaml.Unmarshal(text, &w), id)
			all[strings.TrimPrefix(w.Name, "remora-")] = w
		}
	}
	require.Len(t, all, 5)
	return all
}

func TestEveryComponentHasItsOwnValues(t *testing.T) {
	const term = "{requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: %s, operator: Exists}]}]}}"
	values := "commonLabels: {team: storage, of: all}\nimagePullSecrets: [{name: pull}]\nnodeSelector: {pool: node}\n" +
		"nodeTolerations: [{key: node}]\nnodeAffinity: " + fmt.Sprintf(term, "node") + "\n" +
		"localBucket: {podLabels: {of: bucket}, podAnnotations: {of: bucket}, resources: {limits: {bucket: 1}}, " +
		"nodeSelector: {pool: bucket}, tolerations: [{key: bucket}], affinity: {nodeAffinity: " + fmt.Sprintf(term, "bucket") + "}}\n"
	for _, c := range []string{"webhook", "controller", "node", "keeper"} {
		values += strings.ReplaceAll("@PodLabels: {of: @}\n@PodAnnotations: {of: @}\n@Resources: {limits: {@: 1}}\n", "@", c)
	}
	for _, c := range []string{"webhook", "controller"} {
		values += strings.ReplaceAll("@NodeSelector: {pool: @}\n@Tolerations: [{key: @}]\n@Affinity: {nodeAffinity: "+fmt.Sprintf(term, c)+"}\n", "@", c)
	}
	for component, w := range workloads(t, values) {
		t.Run(component, func(t *testing.T) {
			pod, placedAs := w.Spec.Template, strings.Replace(component, "keeper", "node", 1)
			require.Subset(t, w.Labels, map[string]string{"team": "storage", "of": "all"})
			require.Subset(t, pod.Labels, map[string]string{"team": "storage", "of": component})
			require.Equal(t, map[string]string{"app.kubernetes.io/name": w.Name}, w.Spec.Selector.MatchLabels, "selectors are immutable")
			require.Subset(t, pod.Labels, w.Spec.Selector.MatchLabels)
			require.Equal(t, component, pod.Annotations["of"])
			require.Contains(t, pod.Spec.Containers[0].Resources.Limits, corev1.ResourceName(component))
			require.Equal(t, []corev1.LocalObjectReference{{Name: "pull"}}, pod.Spec.ImagePullSecrets)
			require.Equal(t, map[string]string{"kubernetes.io/os": "linux", "pool": placedAs}, pod.Spec.NodeSelector)
			require.Equal(t, []corev1.Toleration{{Key: placedAs}}, pod.Spec.Tolerations)
			required := pod.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
			require.Equal(t, placedAs, required.NodeSelectorTerms[0].MatchExpressions[0].Key)
			require.Equal(t, component == "webhook", pod.Spec.Affinity.PodAntiAffinity != nil)
		})
	}
}

func TestControllerInheritsTheWebhookTolerations(t *testing.T) {
	const released = "webhookTolerations: [{key: a}]\n"
	require.Len(t, workloads(t, released)["controller"].Spec.Template.Spec.Tolerations, 1)
	require.Empty(t, workloads(t, released+"controllerTolerations: []")["controller"].Spec.Template.Spec.Tolerations)
}

func TestPullSecretsReachSidecarsAndTheBucket(t *testing.T) {
	webhook := workloads(t, "imagePullSecrets: [{name: a}, {name: b}]")["webhook"]
	require.Subset(t, webhook.Spec.Template.Spec.Containers[0].Args, []string{"--image-pull-secret=a", "--image-pull-secret=b"})

	values := valuesWith(t, node{"localBucket": localBucket(t, nil), "imagePullSecrets": []node{{"name": "a"}}})
	secret := node{"type": "kubernetes.io/dockerconfigjson", "data": node{".dockerconfigjson": "e30="}}
	for _, c := range []struct {
		cluster map[string]node
		copied  bool
	}{
		{map[string]node{"Secret remora-system/a": secret}, true},
		{map[string]node{"Secret remora-system/a": secret, "Secret remora-bucket/a": secret}, false}, // an administrator's
		{nil, false},
	} {
		out, err := executeIn(c.cluster, bucketTemplates(t), values)
		require.NoError(t, err)
		require.Equal(t, c.copied, strings.Contains(out, `{".dockerconfigjson":"e30="}`), c.cluster)
	}
}

func TestMeshWebhookSeesTheInjectedPods(t *testing.T) {
	all := render(t, allTemplates(t), nil)
	first := func(name string) node {
		return all["MutatingWebhookConfiguration /"+name]["webhooks"].([]any)[0].(node)
	}
	// The injector also receives updates, which its second condition selects.
	injector, mesh := first("remora"), first("00-remora-mesh")
	injector["rules"].([]any)[0].(node)["operations"] = []any{"CREATE"}
	require.Equal(t, injector["rules"], mesh["rules"])
	conditions := injector["matchConditions"].([]any)
	require.Len(t, conditions, 2)
	require.Equal(t, conditions[:1], mesh["matchConditions"])
	require.Regexp(t, `^request.operation != 'UPDATE' \|\|`, conditions[1].(node)["expression"])
}

func TestWebhookHostNetwork(t *testing.T) {
	w := workloads(t, "{webhookHostNetwork: true, webhookHealthPort: 9081}")["webhook"]
	require.True(t, w.Spec.Template.Spec.HostNetwork)
	require.Zero(t, w.Spec.Strategy.RollingUpdate.MaxSurge.IntValue(), "a third pod may find no node with free ports")
	require.Contains(t, w.Spec.Template.Spec.Containers[0].Args, "--health=:9081")
}

func TestConflictingWorkloadValues(t *testing.T) {
	for want, given := range map[string]node{
		"belongs to the kubelet":                            {"webhookHostNetwork": true, "webhookPort": 10250},
		"keeperPodLabels sets app.kubernetes.io/name":       {"keeperPodLabels": node{"app.kubernetes.io/name": "a"}},
		"localBucket.podLabels sets app.kubernetes.io/name": {"localBucket": localBucket(t, node{"podLabels": node{"app.kubernetes.io/name": "a"}})},
		"defaultStorageClass needs":                         {"defaultStorageClass": true, "mode": "privileged"},
	} {
		_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, given))
		require.ErrorContains(t, err, want)
	}
}

func TestDefaultsAreOptIn(t *testing.T) {
	text := readTemplate(t, "claims.yaml") + "\n---\n" + readTemplate(t, "opt-in.yaml")
	require.NotRegexp(t, "is-default-class|MutatingAdmissionPolicy", fmt.Sprint(render(t, text, nil)))
	all := render(t, text, node{"defaultStorageClass": true, "optInNewNamespaces": true})
	require.Contains(t, fmt.Sprint(all["StorageClass /remora"]), "is-default-class:true")
	require.NotContains(t, fmt.Sprint(all["StorageClass /remora-shared"]), "is-default-class")
	require.Contains(t, all, "MutatingAdmissionPolicyBinding /opt-in.remora.dev")
}

func TestWebhookConfigurationsAreExemptFromAKS(t *testing.T) {
	for _, certificate := range []string{"self-signed", "cert-manager"} {
		found := 0
		for id, object := range render(t, allTemplates(t), node{"certificate": certificate}) {
			if metadata := fmt.Sprint(object["metadata"]); strings.Contains(id, "WebhookConfiguration") {
				found++
				require.Contains(t, metadata, "admissions.enforcer/disabled:true", id)
				require.Equal(t, certificate == "cert-manager", strings.Contains(metadata, "inject-ca-from"), id)
			}
		}
		require.Equal(t, 3, found)
	}
}
