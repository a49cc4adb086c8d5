package spec

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/recoverykey"
)

// TestClassDocumented checks that docs/use/volume-classes.md lists exactly the fields of a
// VolumeClass.
func TestClassDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/volume-classes.md")
	require.NoError(t, err)
	table := regexp.MustCompile("(?m)^\\| field of `spec` \\|.*\n\\|[-|]+\n((?:\\|.*\n)+)").FindSubmatch(page)
	require.NotNil(t, table, "docs/use/volume-classes.md has no table of the fields of a VolumeClass")
	var documented, fields []string
	for _, row := range regexp.MustCompile(`(?m)^\|([^|]*)\|`).FindAllSubmatch(table[1], -1) {
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllSubmatch(row[1], -1) {
			documented = append(documented, string(name[1]))
		}
	}
	key := func(f reflect.StructField) string { name, _, _ := strings.Cut(f.Tag.Get("json"), ","); return name }
	for f := range reflect.TypeFor[v1alpha1.VolumeClassSpec]().Fields() {
		if f.Type.Kind() != reflect.Struct {
			fields = append(fields, key(f))
			continue
		}
		for below := range f.Type.Fields() {
			fields = append(fields, strings.TrimPrefix(key(f)+"."+key(below), "."))
		}
	}
	require.ElementsMatch(t, fields, documented)
}

// TestClassesOfTheManual checks that the webhook would accept each VolumeClass that a page shows.
func TestClassesOfTheManual(t *testing.T) {
	public, _, err := recoverykey.Generate()
	require.NoError(t, err)
	placeholders := strings.NewReplacer("remora-public-...", fmt.Sprint(public), "HOST/BUCKET", "example.com/backups")
	manifest := regexp.MustCompile("(?ms)^kind: VolumeClass\n(.*?)^(?:---|```)")
	pages, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	seen := 0
	for _, name := range pages {
		page, err := os.ReadFile(name)
		require.NoError(t, err)
		for _, m := range manifest.FindAllStringSubmatch(placeholders.Replace(string(page)), -1) {
			var class struct {
				Metadata struct{ Name string }
				Spec     v1alpha1.VolumeClassSpec
			}
			require.NoError(t, yaml.UnmarshalStrict([]byte(m[1]), &class), name)
			_, problems := NewClass(class.Metadata.Name, class.Spec)
			require.Empty(t, problems, name)
			seen++
		}
	}
	require.GreaterOrEqual(t, seen, 2)
}

// TestDocumented checks that docs/use/annotations.md lists exactly the supported annotations.
func TestDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/annotations.md")
	require.NoError(t, err)
	var ofVolumes, ofPods []string
	for _, m := range regexp.MustCompile("(?m)^\\| `(VOLUME\\.)?remora\\.dev/([a-z-]+)` \\|").FindAllSubmatch(page, -1) {
		if len(m[1]) > 0 {
			ofVolumes = append(ofVolumes, string(m[2]))
		} else {
			ofPods = append(ofPods, Domain+"/"+string(m[2]))
		}
	}
	require.ElementsMatch(t, volumeAttrs(), ofVolumes)
	require.ElementsMatch(t, append(podKeys(), KeyStatus), ofPods)
}
