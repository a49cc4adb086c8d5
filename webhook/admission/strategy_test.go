package admission

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

func fromYAML(t *testing.T, namespace, text string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	require.NoError(t, yaml.Unmarshal([]byte(text), u))
	u.SetNamespace(namespace)
	return u
}

// TestStrategy applies Deployments as kubectl and as Flux do. No field of the manifest may change,
// and applying the manifest again must change nothing.
func TestStrategy(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	require.NoError(t, k.client.Create(t.Context(), fromYAML(t, "",
		`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: `+ns+`}, provisioner: csi.remora.dev}`)))
	for name, claim := range map[string]string{"once": ns + ", accessModes: [ReadWriteOnce]",
		"many": ns + ", accessModes: [ReadWriteMany]", "foreign": "other, accessModes: [ReadWriteOnce]"} {
		require.NoError(t, k.client.Create(t.Context(), fromYAML(t, ns, `{apiVersion: v1, kind: PersistentVolumeClaim,
			metadata: {name: `+name+`}, spec: {resources: {requests: {storage: 1Gi}}, storageClassName: `+claim+`}}`)))
	}
	const recreate, rolling = `{"type":"Recreate"}`, `{"type":"RollingUpdate","rollingUpdate":{"maxUnavailable":%s,"maxSurge":%s}}`
	unchanged := fmt.Sprintf(rolling, `"25%"`, `"25%"`)
	for i, c := range []struct{ claim, spec, mount, want, refusal string }{
		{want: recreate},
		{spec: "replicas: 3,", want: recreate},
		{spec: "strategy: {},", want: recreate},
		{spec: "strategy: {type: RollingUpdate},", want: fmt.Sprintf(rolling, `"25%"`, "0")},
		{spec: "strategy: {rollingUpdate: {maxSurge: 25%}},", refusal: "only one pod can own a volume"},
		{claim: "once", want: recreate},
		{claim: "once", spec: "strategy: {type: RollingUpdate},", want: fmt.Sprintf(rolling, `"25%"`, "0")},
		{claim: "once", spec: "strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}},", want: fmt.Sprintf(rolling, "1", "1")},
		{claim: "once", spec: "strategy: {rollingUpdate: {maxUnavailable: 0}},", refusal: "claim once would otherwise have two writers"},
		{claim: "once", spec: "strategy: {rollingUpdate: {maxSurge: 1}},", refusal: "fix: set spec.strategy.type: Recreate"},
		{claim: "once", spec: "replicas: 2,", want: unchanged},
		{claim: "once", mount: "readOnly: true,", want: unchanged},
		{claim: "many", want: unchanged},
		{claim: "foreign", want: unchanged},
	} {
		for _, side := range []string{"client", "server"} {
			name := fmt.Sprint(side, i)
			annotations, source := "remora.dev/volumes: data, data.remora.dev/size: 1Gi", "emptyDir: {}"
			if c.claim != "" {
				annotations, source = "", "persistentVolumeClaim: {claimName: "+c.claim+"}"
			}
			manifest := fromYAML(t, ns, fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {%s
				selector: {matchLabels: {app: x}}, template: {metadata: {labels: {app: x}, annotations: {%s}}, spec: {
				volumes: [{name: data, %s}], containers: [{name: app, image: app, volumeMounts: [{%s name: data, mountPath: /data}]}]}}}}`,
				name, c.spec, annotations, source, c.mount))
			apply := func() error {
				return k.client.Apply(t.Context(), client.ApplyConfigurationFromUnstructured(manifest.DeepCopy()), client.FieldOwner("flux"))
			}
			k.warned.take()
			var err error
			if side == "client" {
				applied, _ := manifest.MarshalJSON()
				sent := manifest.DeepCopy()
				sent.SetAnnotations(map[string]string{corev1.LastAppliedConfigAnnotation: string(applied)})
				err = k.client.Create(t.Context(), sent)
			} else {
				err = apply()
			}
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal, name)
				continue
			}
			require.NoError(t, err, name)
			var first, second appsv1.Deployment
			require.NoError(t, k.client.Get(t.Context(), client.ObjectKeyFromObject(manifest), &first))
			strategy, _ := json.Marshal(first.Spec.Strategy)
			require.JSONEq(t, c.want, string(strategy), name)
			if c.want == recreate {
				require.Contains(t, k.warned.take(), "Remora set spec.strategy.type: Recreate", name)
			}
			require.NoError(t, apply(), name)
			require.NoError(t, k.client.Get(t.Context(), client.ObjectKeyFromObject(manifest), &second))
			require.Equal(t, first.Spec, second.Spec, name)
		}
	}
}

// TestStrategyOfAnExistingDeployment covers a Deployment that is older than its claim, or than the
// webhook. Its strategy changes with its first rollout.
func TestStrategyOfAnExistingDeployment(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	d := deployment(ns, "web")
	d.Spec.Strategy, d.Spec.Template.Annotations, d.Spec.Template.Spec.Volumes = appsv1.DeploymentStrategy{}, nil, claimVolume("late")
	require.NoError(t, k.client.Create(t.Context(), d))
	require.NoError(t, k.client.Create(t.Context(), fromYAML(t, "",
		`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: `+ns+`}, provisioner: csi.remora.dev}`)))
	require.NoError(t, k.client.Create(t.Context(), fromYAML(t, ns, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: late},
		spec: {resources: {requests: {storage: 1Gi}}, accessModes: [ReadWriteOnce], storageClassName: `+ns+`}}`)))
	d.Spec.Replicas = new(int32(0))
	require.NoError(t, k.client.Update(t.Context(), d))
	require.Equal(t, appsv1.RollingUpdateDeploymentStrategyType, d.Spec.Strategy.Type)
	d.Spec.Template.Spec.Containers[0].Image = "next"
	require.NoError(t, k.client.Update(t.Context(), d))
	require.Equal(t, appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}, d.Spec.Strategy)
}
