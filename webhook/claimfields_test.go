package webhook

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// TestEveryClaimFieldIsDocumented fails when k8s.io/api gains a claim-related field that
// docs/reference/replaced-claims.md does not list. Honor or reject the new field in claimfields.go, and add it
// to the table.
func TestEveryClaimFieldIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/replaced-claims.md")
	require.NoError(t, err)
	rows := map[string]string{} // the first column of the table under each heading
	heading := ""
	for line := range strings.Lines(string(page)) {
		if title, ok := strings.CutPrefix(line, "### "); ok {
			heading = strings.TrimSpace(title)
		} else if cells := strings.Split(line, "|"); len(cells) > 2 {
			rows[heading] += cells[1]
		}
	}
	const claim, pod, set = "Fields of a claim or claim template", "Fields of the pod", "Fields of the StatefulSet"
	for _, c := range []struct {
		heading, prefix string
		object          any
	}{
		{claim, "", corev1.PersistentVolumeClaim{}},
		{claim, "", corev1.PersistentVolumeClaimTemplate{}},
		{claim, "", corev1.PersistentVolumeClaimSpec{}},
		{claim, "resources.", corev1.VolumeResourceRequirements{}},
		{pod, "persistentVolumeClaim.", corev1.PersistentVolumeClaimVolumeSource{}},
		{pod, "ephemeral.", corev1.EphemeralVolumeSource{}},
		{set, "", appsv1.StatefulSetSpec{}},
		{set, "persistentVolumeClaimRetentionPolicy.", appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{}},
		{set, "ordinals.", appsv1.StatefulSetOrdinals{}},
	} {
		for f := range reflect.TypeOf(c.object).Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if name != "" && name != "spec" {
				require.Regexp(t, "`"+c.prefix+name+"[`.]", rows[c.heading], "docs/reference/replaced-claims.md, %q: %T.%s", c.heading, c.object, f.Name)
			}
		}
	}
}

const replacingPod = `{metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/replaces: claim%s}},
  spec: {containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}]}]%s}}`

func withTemplate(annotations, set, claim string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {%s template: `+replacingPod+
		`, volumeClaimTemplates: [%s]}}`, set, annotations, "", claim)
}

func withNamedClaim(annotations, job, claim string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: PersistentVolumeClaim, %s\n---\n"+
		`{apiVersion: batch/v1, kind: Job, metadata: {name: db}, spec: {%s template: `+replacingPod+`}}`,
		claim[1:], job, annotations, ", volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]")
}

func claimWith(metadata, fields string) string {
	if !strings.Contains(fields, "resources") {
		fields = "resources: {requests: {storage: 1Gi}}, " + fields
	}
	return "{metadata: {name: data, " + metadata + "}, spec: {" + fields + "}}"
}

// verdict returns the keys of the problems and of the notes of a manifest.
func verdict(t *testing.T, manifest string) (refused, warned string) {
	result, err := Inject([]File{{"in", []byte(manifest)}}, Options{Mode: Node})
	var problems Errors
	if err != nil {
		require.ErrorAs(t, err, &problems)
	}
	keys := func(all Errors) (text string) {
		for _, e := range all {
			require.NotEmpty(t, e.Problem.Fix)
			text += e.Problem.Key
		}
		return text
	}
	return keys(problems), keys(result.Notes)
}

func TestClaimFields(t *testing.T) {
	for _, c := range []struct{ annotations, metadata, fields, refused, warned string }{
		{fields: "accessModes: [ReadWriteOnce, ReadWriteOncePod], volumeMode: Filesystem, selector: {}"},
		{fields: `volumeAttributesClassName: "", dataSource: null`},
		{fields: "dataSource: {}, dataSourceRef: {}"},
		{fields: `storageClassName: ""`, warned: "spec.storageClassName"},
		{fields: "accessModes: [ReadWriteOnce, ReadWriteMany]", refused: "spec.accessModes"},
		{fields: "accessModes: [ReadOnlyMany]", refused: "spec.accessModes"},
		{fields: "volumeMode: Block", refused: "spec.volumeMode"},
		{fields: "selector: {matchLabels: {a: b}}", refused: "spec.selector"},
		{fields: "volumeName: pv", refused: "spec.volumeName"},
		{fields: "dataSource: {kind: PersistentVolumeClaim, name: a}", refused: "spec.dataSource"},
		{fields: "dataSourceRef: {kind: VolumeSnapshot, name: a}", refused: "spec.dataSourceRef"},
		{fields: "volumeAttributesClassName: gold", refused: "spec.volumeAttributesClassName"},
		{fields: "notInventedYet: true", refused: "spec"},
		{fields: "storageClassName: fast", warned: "spec.storageClassName"},
		{fields: "storageClassName: fast", annotations: ", data.remora.dev/class: replicated"},
		{fields: "resources: {requests: {storage: 1Gi}, limits: {storage: 1Gi}}"},
		{fields: "resources: {limits: {storage: 1Gi}}", annotations: ", data.remora.dev/size: 2Gi", refused: "spec.resources.limits.storage"},
		{annotations: ", data.remora.dev/size: 2Gi"},
		{annotations: ", data.remora.dev/size: 1Mi", warned: "spec.resources.requests.storage"},
		{metadata: "annotations: {remora.dev/trace: every}", refused: "metadata.annotations[remora.dev/trace]"},
	} {
		claim := claimWith(c.metadata, c.fields)
		for path, manifest := range map[string]string{
			"spec.volumeClaimTemplates[data].": withTemplate(c.annotations, "", claim),
			"PersistentVolumeClaim/data.":      withNamedClaim(c.annotations, "", claim),
		} {
			refused, warned := verdict(t, manifest)
			require.Equal(t, c.refused, strings.TrimPrefix(refused, path), manifest)
			require.Equal(t, c.warned, strings.TrimPrefix(warned, path), manifest)
		}
	}
}

func TestSettingsAroundAClaim(t *testing.T) {
	plain := claimWith("", "")
	const policy, deleting = "spec.persistentVolumeClaimRetentionPolicy.", ", data.remora.dev/class: deleting"
	retention := func(annotations, fields string) string {
		return withTemplate(annotations, "persistentVolumeClaimRetentionPolicy: {"+fields+"},", plain) +
			"\n---\n{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: deleting}, spec: {reclaim: Delete}}"
	}
	pod := func(annotations, volumes string) string {
		return `{apiVersion: v1, kind: Pod, ` + strings.Replace(fmt.Sprintf(replacingPod[1:], ", data.remora.dev/size: 1Gi"+annotations,
			", volumes: ["+volumes+"]"), "metadata: {", "metadata: {name: p, ", 1)
	}
	const named = "{name: data, persistentVolumeClaim: {claimName: one}}"
	twice := strings.NewReplacer("volumes: data,", `volumes: "data,more",`, "/data}", "/data}, {name: more, mountPath: /more}").Replace(
		pod(", more.remora.dev/size: 1Gi, more.remora.dev/replaces: claim", named+", "+strings.Replace(named, "data", "more", 1)))
	for _, c := range []struct{ manifest, refused, warned string }{
		{manifest: retention("", "whenDeleted: Retain, whenScaled: Retain")},
		{manifest: retention("", "whenDeleted: Delete"), refused: policy + "whenDeleted"},
		{manifest: retention(deleting, "whenDeleted: Delete")},
		{manifest: retention(deleting, ""), warned: policy + "whenDeleted"},
		{manifest: retention("", "whenScaled: Delete"), refused: policy + "whenScaled"},
		{manifest: withTemplate("", "", claimWith("labels: {a: b}", "")), warned: "spec.volumeClaimTemplates[data].metadata"},
		{manifest: withNamedClaim("", "", claimWith("annotations: {"+boundByController+`: "yes"}`, "volumeName: pv")),
			warned: "PersistentVolumeClaim/data.spec.volumeName"},
		{manifest: withNamedClaim("", "completions: 3,", plain)},
		{manifest: withNamedClaim("", "completions: 3, completionMode: Indexed,", plain), refused: "spec.completions"},
		{manifest: strings.Replace(withNamedClaim("", "jobTemplate: {spec: {parallelism: 2,", plain), "kind: Job", "kind: CronJob", 1) + "}}",
			refused: "spec.jobTemplate.spec.parallelism"},
		{manifest: pod("", "{name: data, ephemeral: {volumeClaimTemplate: {spec: {}}}}"), refused: "spec.volumes[data].ephemeral"},
		{manifest: twice, refused: "spec.volumes[more].persistentVolumeClaim.claimName"},
	} {
		refused, warned := verdict(t, c.manifest)
		require.Equal(t, c.refused, refused, c.manifest)
		require.Equal(t, c.warned, warned, c.manifest)
	}
}

// TestPodsOfAStatefulSetReplaceSeparateClaims covers a template that is also listed in the pod's
// volumes, and that `remora inject` has removed before the webhook sees the pod.
func TestPodsOfAStatefulSetReplaceSeparateClaims(t *testing.T) {
	in, err := os.ReadFile("testdata/replaces/in.yaml")
	require.NoError(t, err)
	out, err := Inject([]File{{"in", in}}, Options{Mode: Node})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"pages": "wiki"}, spec.ReplacedClaims(&out.Workloads[1].Template.ObjectMeta))

	template := out.Workloads[0].Template
	pod := corev1.Pod{APIVersion: "v1", Kind: "Pod", ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Name, pod.OwnerReferences = "db-1", []metav1.OwnerReference{{Kind: "StatefulSet", Name: "db", Controller: new(true)}}
	data, err := json.Marshal(pod)
	require.NoError(t, err)
	out, err = Inject([]File{{"in", data}}, Options{Mode: Node})
	require.NoError(t, err)
	pod.Annotations = out.Workloads[0].Template.Annotations
	require.Equal(t, map[string]string{"data": "data-db-1"}, spec.ReplacedClaims(&pod.ObjectMeta))
}

func TestFSGroupReachesTheSidecar(t *testing.T) {
	for context, want := range map[string]string{"": "", "fsGroup: 0": "Always", "fsGroup: 5": "Always",
		"fsGroup: 5, fsGroupChangePolicy: OnRootMismatch": "OnRootMismatch", "fsGroupChangePolicy: Always": ""} {
		manifest := strings.Replace(withTemplate("", "", claimWith("", "")), "containers:", "securityContext: {"+context+"}, containers:", 1)
		out, err := Inject([]File{{"in", []byte(manifest)}}, Options{Mode: Node})
		require.NoError(t, err)
		have := ""
		for _, e := range out.Workloads[0].Template.Spec.InitContainers[0].Env {
			if e.Name == spec.FSGroupPolicyVariable {
				have = e.Value
			}
		}
		require.Equal(t, want, have, context)
	}
}
