package v1alpha1_test

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestDefinitionHasAllFields checks that the VolumeClass CRD lists every field of the Go type,
// because the API server silently prunes unlisted fields.
func TestDefinitionHasAllFields(t *testing.T) {
	text, err := os.ReadFile("../../manifests/base/crd-volumeclasses.yaml")
	require.NoError(t, err)
	var crd struct {
		Spec struct {
			Versions []struct {
				Name   string
				Schema struct{ OpenAPIV3Schema schema }
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(text, &crd))
	require.Len(t, crd.Spec.Versions, 1)
	require.Equal(t, "v1alpha1", crd.Spec.Versions[0].Name)
	have := crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["spec"].fields("spec")
	want := fieldsOf(reflect.TypeFor[v1alpha1.VolumeClassSpec](), "spec")
	slices.Sort(have)
	slices.Sort(want)
	require.Equal(t, want, have)
}

type schema struct {
	Description string
	Properties  map[string]schema
	Items       *schema
}

func (s schema) fields(path string) []string {
	all := []string{path}
	for name, below := range s.Properties {
		all = append(all, below.fields(path+"."+name)...)
	}
	return all
}

// fieldsOf returns the JSON paths of a type's fields. Resource maps have the keys cpu and memory.
func fieldsOf(t reflect.Type, path string) []string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	all := []string{path}
	switch t.Kind() {
	case reflect.Struct:
		for f := range t.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous {
				all = append(all, fieldsOf(f.Type, path)[1:]...)
			} else {
				all = append(all, fieldsOf(f.Type, path+"."+name)...)
			}
		}
	case reflect.Map:
		if strings.Contains(path, ".resources.") {
			all = append(all, path+".cpu", path+".memory")
		}
	}
	return all
}

// TestEveryKindFollowsTheConventions checks the descriptions that kubectl explain prints, and the
// fields that kubectl wait reads.
func TestEveryKindFollowsTheConventions(t *testing.T) {
	text, err := os.ReadFile("../../manifests/chart/crds/remora.yaml")
	require.NoError(t, err)
	kinds := 0
	for document := range strings.SplitSeq(string(text), "\n---\n") {
		var crd struct {
			Spec struct {
				Names    struct{ Kind string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema schema }
				}
			}
		}
		require.NoError(t, yaml.Unmarshal([]byte(document), &crd))
		for _, version := range crd.Spec.Versions {
			root, kind := version.Schema.OpenAPIV3Schema, crd.Spec.Names.Kind
			if slices.Contains(root.fields(kind), kind+".spec") { // a report has nothing to reconcile
				require.Subset(t, root.fields(kind), []string{kind + ".status.observedGeneration", kind + ".status.conditions"})
			}
			require.Equal(t, []string{kind + ".metadata"}, root.undescribed(kind))
			kinds++
		}
	}
	require.Equal(t, 5, kinds)
}

func (s schema) undescribed(path string) (all []string) {
	if s.Items != nil {
		return s.Items.undescribed(path)
	}
	for name, below := range s.Properties {
		if all = append(all, below.undescribed(path+"."+name)...); below.Description == "" {
			all = append(all, path+"."+name)
		}
	}
	return all
}
