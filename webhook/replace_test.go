package webhook

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// TestOptOutRestoresReplacedVolumes checks that opting out after an injection restores the replaced
// claims, hostPaths and NFS shares.
func TestOptOutRestoresReplacedVolumes(t *testing.T) {
	in, err := os.ReadFile("testdata/replaces/in.yaml")
	require.NoError(t, err)
	for _, m := range modes() {
		out, err := Inject([]File{{"in", in}}, Options{Mode: m})
		require.NoError(t, err)
		injected := string(out.Files[0].Data)
		require.NotContains(t, injected, "metadata: {name: data}")
		const status = "        remora.dev/status:"
		out, err = Inject([]File{{"in", []byte(strings.ReplaceAll(injected, status, "        remora.dev/inject: \"false\"\n"+status))}}, Options{Mode: m})
		require.NoError(t, err)
		require.NotContains(t, string(out.Files[0].Data), "remora.dev/status")
		type object = struct {
			Spec struct {
				Template struct{ Spec struct{ Volumes []any } }
				Claims   []any `yaml:"volumeClaimTemplates"`
			}
		}
		var was, is [3]object
		before, after := yaml.NewDecoder(strings.NewReader(string(in))), yaml.NewDecoder(strings.NewReader(string(out.Files[0].Data)))
		for i := range was {
			require.NoError(t, before.Decode(&was[i]))
			require.NoError(t, after.Decode(&is[i]))
			require.ElementsMatch(t, was[i].Spec.Template.Spec.Volumes, is[i].Spec.Template.Spec.Volumes, "%s", m)
			require.ElementsMatch(t, was[i].Spec.Claims, is[i].Spec.Claims, "%s", m)
		}
		require.Len(t, is[0].Spec.Claims, 2)
	}
}

// TestClaimsOfAStatefulSet checks that a volumeClaimTemplate is removed when the StatefulSet is
// created or reapplied, but cannot be removed from a StatefulSet that already has it.
func TestClaimsOfAStatefulSet(t *testing.T) {
	const with = `{"kind":"StatefulSet","metadata":{"name":"db"},"spec":{"template":{"metadata":{"annotations":{"remora.dev/volumes":"data","data.remora.dev/replaces":"claim"}},` +
		`"spec":{"containers":[{"volumeMounts":[{"name":"data"}]}],"volumes":[{"name":"data","persistentVolumeClaim":{"claimName":"data"}}]}},"volumeClaimTemplates":[{"metadata":{"name":"data"},"spec":{"resources":{"requests":{"storage":"3Gi"}}}}]}}`
	made, problems, err := Complete([]byte(with), nil, nil)
	require.NoError(t, err)
	require.Empty(t, problems)
	require.JSONEq(t, `{"kind":"StatefulSet","metadata":{"name":"db"},"spec":{"template":{"metadata":{"annotations":{"remora.dev/volumes":"data","data.remora.dev/replaces":"claim","data.remora.dev/size":"3Gi"}},
		"spec":{"containers":[{"volumeMounts":[{"name":"data"}]}],"volumes":[{"name":"data","emptyDir":{}}]}}}}`, string(made))
	again, problems, err := Complete([]byte(with), made, nil)
	require.NoError(t, err)
	require.Empty(t, problems)
	require.Equal(t, string(made), string(again))
	same, problems, err := Complete([]byte(with), []byte(with), nil)
	require.NoError(t, err)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Fix, "kubectl delete statefulset db --cascade=orphan")
	require.Equal(t, with, string(same))

	misnamed := strings.NewReplacer(`"metadata":{"name":"data"}`, `"metadata":{"name":"pgdata"}`,
		`"volumes":[{"name":"data"`, `"volumes":[{"name":"other"`).Replace(with)
	_, problems, err = Complete([]byte(misnamed), nil, nil)
	require.NoError(t, err)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Allowed, "the templates are pgdata")
}

// TestSizeOfAClaim checks that a volume that replaces a standalone claim inherits its size, and
// keeps that size when the workload is reapplied after the claim was deleted. With an explicit
// size, the claim is not looked up.
func TestSizeOfAClaim(t *testing.T) {
	deployment := func(more string) []byte {
		return []byte(`{"kind":"Deployment","metadata":{"name":"wiki"},"spec":{"template":{"metadata":{"annotations":{"remora.dev/volumes":"data","data.remora.dev/replaces":"claim"` + more + `}},` +
			`"spec":{"containers":[{"volumeMounts":[{"name":"data"}]}],"volumes":[{"name":"data","persistentVolumeClaim":{"claimName":"pages"}}]}}}}`)
	}
	asked := []string{}
	sizes := func(size string) func(string) string {
		return func(name string) string {
			asked = append(asked, name)
			return size
		}
	}
	sized := string(deployment(`,"data.remora.dev/size":"3Gi"`))
	made, problems, err := Complete(deployment(""), nil, sizes("3Gi"))
	require.NoError(t, err)
	require.Empty(t, problems)
	require.JSONEq(t, sized, string(made))
	again, _, err := Complete(deployment(""), made, sizes(""))
	require.NoError(t, err)
	require.Equal(t, string(made), string(again))
	unknown, _, err := Complete(deployment(""), nil, sizes(""))
	require.NoError(t, err)
	require.Equal(t, string(deployment("")), string(unknown))
	require.Equal(t, []string{"pages", "pages", "pages"}, asked)
	written, _, err := Complete([]byte(sized), nil, sizes("9Gi"))
	require.NoError(t, err)
	require.Equal(t, sized, string(written))
	require.Len(t, asked, 3)
}

// TestClaimsExample checks that injecting the data migration example leaves its claim templates
// unchanged.
func TestClaimsExample(t *testing.T) {
	in, err := os.ReadFile("../examples/claims.yaml")
	require.NoError(t, err)
	out, err := Inject([]File{{"in", in}}, Options{Mode: Node})
	require.NoError(t, err)
	_, claims, ok := strings.Cut(string(in), "  volumeClaimTemplates:\n")
	require.True(t, ok)
	require.True(t, strings.HasSuffix(string(out.Files[0].Data), claims))
	require.Len(t, out.Workloads[0].Template.Spec.InitContainers, 2)
}
