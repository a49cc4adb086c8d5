package webhook

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/webhook/spec"
)

func injectText(manifest string) error {
	_, err := Inject([]File{{Name: "in.yaml", Data: []byte(manifest)}}, Options{Mode: Node})
	return err
}

// Without the check of the form, each of these would run for hours.
func TestHugeExponentsAreRejected(t *testing.T) {
	const pod = `{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {remora.dev/volumes: data, data.remora.dev/size: %q}},
spec: {containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}], %s}], %s}}`
	const class = `{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: c}, spec: {%s}}`
	for _, value := range []string{"1e-999999999", "1e999999999"} {
		for _, manifest := range []string{
			fmt.Sprintf(pod, value, "", ""),
			fmt.Sprintf(pod, "1Gi", `resources: {limits: {memory: "`+value+`"}}`, ""),
			fmt.Sprintf(pod, "1Gi", "", `volumes: [{name: tmp, emptyDir: {sizeLimit: "`+value+`"}}]`),
			fmt.Sprintf(class, `maxSize: "`+value+`"`),
			fmt.Sprintf(class, `sidecar: {resources: {requests: {memory: "`+value+`"}, limits: {memory: 1Gi}}}`),
		} {
			require.ErrorContains(t, injectText(manifest), value, manifest)
		}
		require.NoError(t, injectText(fmt.Sprintf(pod, "1Gi", `resources: {limits: {cpu: .5}}, env: [{name: COMMIT, value: "`+value+`"}]`, "")))
	}
}

// podWith returns a pod with the given numbers of volumes, and of mounts whose names have a prefix.
func podWith(volumes, mounts int, prefix string) string {
	var names, sizes, list []string
	for i := range volumes {
		names, sizes = append(names, fmt.Sprint("v", i)), append(sizes, fmt.Sprintf("v%d.remora.dev/size: 1Gi", i))
	}
	for i := range mounts {
		list = append(list, fmt.Sprintf("{name: %s%d, mountPath: /d/%[2]d}", prefix, i))
	}
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {remora.dev/volumes: %q, %s}},
spec: {containers: [{name: app, image: app, volumeMounts: [%s]}]}}`, strings.Join(names, ","), strings.Join(sizes, ", "), strings.Join(list, ", "))
}

func TestAPodHasALimitedNumberOfVolumes(t *testing.T) {
	require.NoError(t, injectText(podWith(spec.MaxVolumes, spec.MaxVolumes, "v")))
	err := injectText(podWith(spec.MaxVolumes+1, spec.MaxVolumes+1, "v"))
	require.ErrorContains(t, err, "allowed: at most 256")
	require.NotContains(t, err.Error(), "\n")
}

func TestErrorsHaveALimitedLength(t *testing.T) {
	few, many := injectText(podWith(100, 300, "other")), injectText(podWith(spec.MaxVolumes, 3000, "other"))
	require.ErrorContains(t, many, "more problems are omitted")
	require.Less(t, len(many.Error()), len(few.Error())*11/10)
}
