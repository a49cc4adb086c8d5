package admission

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// template returns the pod from annotated as a pod template with workload labels.
func template() corev1.PodTemplateSpec {
	pod := annotated("", "", nil)
	return corev1.PodTemplateSpec{Labels: map[string]string{"app": "x"}, Annotations: pod.Annotations, Spec: pod.Spec}
}

func selector() *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{"app": "x"}}
}

func deployment(ns, name string) *appsv1.Deployment {
	d := &appsv1.Deployment{Spec: appsv1.DeploymentSpec{Selector: selector(), Template: template(), Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}}}
	d.Namespace, d.Name = ns, name
	return d
}

// TestWorkloads checks that errors in a workload are reported when it is applied, and that its
// template does not need to declare the Remora volumes.
func TestWorkloads(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	data, err := os.ReadFile("../../examples/statefulset.yaml")
	require.NoError(t, err)
	set := &appsv1.StatefulSet{}
	require.NoError(t, yaml.Unmarshal(data, set))
	set.Namespace = ns
	require.NoError(t, k.client.Create(t.Context(), set), "the unmodified example is accepted")
	require.Equal(t, "data", set.Spec.Template.Spec.Volumes[0].Name)
	require.NotNil(t, set.Spec.Template.Spec.Volumes[0].EmptyDir)

	d := deployment(ns, "recreate")
	require.NoError(t, k.client.Create(t.Context(), d))
	surge := deployment(ns, "surge")
	surge.Spec.Strategy = appsv1.DeploymentStrategy{RollingUpdate: &appsv1.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt32(1))}}
	require.ErrorContains(t, k.client.Create(t.Context(), surge), `spec.strategy.rollingUpdate.maxSurge: "1": lets a new pod start before the old pod has stopped, but only one pod can own a volume; allowed: 0; fix: set maxSurge: 0`)
	wrong := deployment(ns, "wrong")
	wrong.Annotations = map[string]string{"remora.dev/volumes": "other"}
	wrong.Spec.Template.Annotations["data.remora.dev/size"] = "20GiB"
	err = k.client.Create(t.Context(), wrong)
	require.ErrorContains(t, err, `2 problems`)
	require.ErrorContains(t, err, `is set on the workload, where it has no effect`)
	require.ErrorContains(t, err, `data.remora.dev/size: "20GiB"`)
	claim := withClaim(ns, "claim")
	require.ErrorContains(t, k.client.Create(t.Context(), claim), "add the annotation data.remora.dev/replaces: claim")

	job := &batchv1.Job{Spec: batchv1.JobSpec{Template: template()}}
	job.Namespace, job.Name = ns, "job"
	job.Spec.Template.Spec.RestartPolicy = corev1.RestartPolicyNever
	require.NoError(t, k.client.Create(t.Context(), job))
	cron := &batchv1.CronJob{Spec: batchv1.CronJobSpec{Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: *job.Spec.DeepCopy()}}}
	cron.Spec.JobTemplate.Spec.Selector, cron.Spec.JobTemplate.Spec.Template = nil, template()
	cron.Spec.JobTemplate.Spec.Template.Spec.RestartPolicy = corev1.RestartPolicyNever
	cron.Namespace, cron.Name = ns, "cron"
	require.NoError(t, k.client.Create(t.Context(), cron))
	require.Equal(t, "data", cron.Spec.JobTemplate.Spec.Template.Spec.Volumes[0].Name)
	none := cron.DeepCopy()
	none.ObjectMeta = metav1.ObjectMeta{Namespace: ns, Name: "none"}
	none.Spec.JobTemplate.Spec.Template.Annotations["data.remora.dev/class"] = "none"
	require.ErrorContains(t, k.client.Create(t.Context(), none), `"none": is not a known class`)
}

// withClaim returns a StatefulSet with a volumeClaimTemplate named data.
func withClaim(ns, name string) *appsv1.StatefulSet {
	s := &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Selector: selector(), Template: template(), VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: "data",
		Spec: corev1.PersistentVolumeClaimSpec{AccessModes: []corev1.PersistentVolumeAccessMode{"ReadWriteOnce"}, Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{"storage": resource.MustParse("3Gi")}}}}}}}
	s.Namespace, s.Name = ns, name
	return s
}

// TestReplacedClaims checks that replaced claim templates are removed when a StatefulSet is created
// or reapplied, that the volumes inherit their sizes, and that templates cannot be removed from an
// existing StatefulSet. A volume that replaces a standalone claim inherits its size if the claim
// exists before the workload.
func TestReplacedClaims(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	replaces := map[string]string{"remora.dev/volumes": "data", "data.remora.dev/replaces": "claim"}
	written := withClaim(ns, "db")
	written.Spec.Template.Annotations = replaces
	set := written.DeepCopy()
	require.NoError(t, k.client.Create(t.Context(), set))
	require.Empty(t, set.Spec.VolumeClaimTemplates)
	require.Equal(t, "3Gi", set.Spec.Template.Annotations["data.remora.dev/size"])
	again := written.DeepCopy()
	again.ResourceVersion = set.ResourceVersion
	require.NoError(t, k.client.Update(t.Context(), again), "applied again")
	require.Equal(t, set.Spec, again.Spec)
	pod := annotated(ns, "db-0", set.Spec.Template.Annotations)
	pod.Spec = set.Spec.Template.Spec
	require.NoError(t, k.client.Create(t.Context(), pod))
	require.Contains(t, pod.Spec.InitContainers[0].Args, "--volume=name=data,size=3221225472,class=replicated,replicas=3,sealing=on,trace=every")

	old := withClaim(ns, "old")
	old.Spec.Template.Annotations = nil
	require.NoError(t, k.client.Create(t.Context(), old))
	old.Spec.Template.Annotations = replaces
	require.ErrorContains(t, k.client.Update(t.Context(), old), "kubectl delete statefulset old -n "+ns+" --cascade=orphan")

	wiki := deployment(ns, "wiki")
	wiki.Spec.Template.Annotations = replaces
	wiki.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "data", PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "wiki"}}}
	require.ErrorContains(t, k.client.Create(t.Context(), wiki.DeepCopy()), "kubectl get pvc wiki -n "+ns+" shows the claim's size, but the claim does not exist yet: create it first")
	alone := annotated(ns, "alone", replaces)
	alone.Spec = wiki.Spec.Template.Spec
	require.ErrorContains(t, k.client.Create(t.Context(), alone.DeepCopy()), "the claim does not exist yet")
	claim := withClaim(ns, "").Spec.VolumeClaimTemplates[0]
	claim.Namespace, claim.Name = ns, "wiki"
	require.NoError(t, k.client.Create(t.Context(), &claim))
	require.NoError(t, k.client.Create(t.Context(), alone))
	require.Equal(t, "3Gi", alone.Annotations["data.remora.dev/size"])
	require.NoError(t, k.client.Create(t.Context(), wiki))
	require.Equal(t, "3Gi", wiki.Spec.Template.Annotations["data.remora.dev/size"])
	pod = annotated(ns, "wiki-x", wiki.Spec.Template.Annotations)
	pod.Spec = wiki.Spec.Template.Spec
	require.NoError(t, k.client.Create(t.Context(), pod))
	require.Equal(t, "remora.dev", pod.Spec.Volumes[0].CSI.Driver)
	require.Contains(t, pod.Annotations["remora.dev/status"], `"replaced":{"data":{"persistentVolumeClaim":{"claimName":"wiki"}}}`)
}

// TestExamples applies the example manifests unmodified.
func TestExamples(t *testing.T) {
	k := realCluster(t)
	files, err := filepath.Glob("../../examples/*.yaml")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), 4)
	for _, file := range files {
		if slices.Contains([]string{"cloudnativepg.yaml", "clone.yaml", "group-snapshot.yaml", "kubevirt.yaml"}, filepath.Base(file)) {
			continue // These need other projects' CRDs. Tests in e2e/kube check all but the last.
		}
		// Use one namespace per file, because some examples share object names.
		ns := k.namespace(t, "pod-security.kubernetes.io/enforce", "baseline")
		for _, o := range objectsOf(t, file) {
			u := &unstructured.Unstructured{Object: o}
			if u.GetKind() != "VolumeClass" {
				u.SetNamespace(ns)
			}
			err := k.client.Create(t.Context(), u)
			require.NoError(t, err, "%s: %s %s", file, u.GetKind(), u.GetName())
			t.Cleanup(func() { _ = k.client.Delete(background(), u) })
		}
	}
}

// TestOldWorkload checks that controllers can still update the metadata of an invalid workload that
// the webhook has not seen. Changes that affect its pods are rejected.
func TestOldWorkload(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t, "remora.dev/revision", "none") // no webhook serves this revision
	d := deployment(ns, "old")
	d.Spec.Template.Annotations["data.remora.dev/size"] = "20GiB"
	d.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	require.NoError(t, k.client.Create(t.Context(), d))
	opt := client.RawPatch("application/merge-patch+json", []byte(`{"metadata":{"labels":{"remora.dev/revision":null}}}`))
	require.NoError(t, k.client.Patch(t.Context(), &corev1.Namespace{Name: ns}, opt))
	merge := func(text string) error {
		return k.client.Patch(t.Context(), d.DeepCopy(), client.RawPatch("application/merge-patch+json", []byte(text)))
	}
	// Retry until the API server has seen the namespace label.
	seconds := 0
	eventually(t, func() error {
		seconds++
		return wantError(merge(fmt.Sprintf(`{"spec":{"minReadySeconds":%d}}`, seconds)), "20GiB")
	})
	require.NoError(t, merge(`{"metadata":{"annotations":{"deployment.kubernetes.io/revision":"2"},"finalizers":["example.com/f"]}}`))
	require.ErrorContains(t, merge(`{"metadata":{"annotations":{"remora.dev/volumes":"x"}}}`), "is set on the workload")
	require.NoError(t, k.client.Delete(t.Context(), d.DeepCopy()))
	require.NoError(t, merge(`{"metadata":{"finalizers":null}}`))
}

// TestClasses checks that a class is usable as soon as it is created, and that an invalid class
// produces an explanatory error.
func TestClasses(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	class := func(name string, s map[string]any) {
		u := newClass()
		u.SetName(name)
		u.Object["spec"] = s
		require.NoError(t, k.client.Create(t.Context(), u))
		t.Cleanup(func() { _ = k.client.Delete(background(), u) })
	}
	pod := func(class string) *corev1.Pod {
		return annotated(ns, class, map[string]string{"remora.dev/volumes": "data", "data.remora.dev/class": class})
	}
	class("tiny", map[string]any{"defaultSize": "64Mi", "sidecar": map[string]any{"resources": map[string]any{"limits": map[string]any{"memory": "96Mi", "cpu": int64(1)}}}})
	p := pod("tiny")
	require.NoError(t, k.client.Create(t.Context(), p), "a new class is usable even before the webhook's cache has it")
	require.Contains(t, p.Spec.InitContainers[0].Args, "--volume=name=data,size=67108864,class=tiny,replicas=3,sealing=on,trace=every")
	require.Equal(t, "96Mi", p.Spec.InitContainers[0].Resources.Limits.Memory().String())
	halfway := newClass()
	halfway.SetName("halfway")
	halfway.Object["spec"] = map[string]any{"ship": int64(5)}
	require.ErrorContains(t, k.client.Create(t.Context(), halfway), "fix: ", "the webhook runs before schema validation")
	broken := newClass()
	broken.SetName("broken")
	broken.Object["spec"] = map[string]any{"minSize": "2Gi", "maxSize": "1Gi"}
	require.ErrorContains(t, k.client.Create(t.Context(), broken), `spec.minSize: "2Gi": is above spec.maxSize`)
	// The label bypasses validation, as if the webhook were unavailable.
	broken.SetLabels(map[string]string{"remora.dev/revision": "other"})
	require.NoError(t, k.client.Create(t.Context(), broken))
	t.Cleanup(func() { _ = k.client.Delete(background(), broken) })
	broken.SetLabels(nil)
	require.NoError(t, k.client.Update(t.Context(), broken), "an update that does not change the spec is accepted")
	require.ErrorContains(t, k.client.Create(t.Context(), pod("broken")), `"broken": is an invalid class: VolumeClass/broken: spec.minSize: "2Gi": is above spec.maxSize "1Gi"`)
	class("witnessing", map[string]any{"replicas": int64(2), "witness": true, "defaultSize": "1Gi"})
	p = pod("witnessing")
	require.NoError(t, k.client.Create(t.Context(), p))
	require.Regexp(t, "replicas=2", p.Spec.InitContainers[0].Args[2], "the API server keeps the field")
	class("scratch", map[string]any{"engine": "local", "defaultSize": "1Gi"})
	local := pod("scratch")
	require.NoError(t, k.client.Create(t.Context(), local))
	require.Empty(t, local.Spec.InitContainers)
	require.Equal(t, "local", local.Spec.Volumes[0].CSI.VolumeAttributes["kind"])
}
