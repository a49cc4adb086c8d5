package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestManyVolumesInOnePod starts a pod with more volumes than the holder allows connections for other
// purposes, and kills its sidecar.
func TestManyVolumesInOnePod(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	var names, annotations, mounts []string
	for n := range 80 {
		name := fmt.Sprint("v", n)
		names = append(names, name)
		annotations = append(annotations, name+".remora.dev/size: 64Mi", name+".remora.dev/class: default")
		mounts = append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s}", name))
	}
	i := start(t, filepath.Join(tempDir(t), "dev"), fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata:
  name: app
  annotations: {remora.dev/volumes: %q, %s}
spec: {containers: [{name: app, image: app, volumeMounts: [%s]}]}
`, strings.Join(names, ","), strings.Join(annotations, ", "), strings.Join(mounts, ", ")))
	file := func(volume string) string { return filepath.Join(i.dir, "pods", "app", volume, "name") }
	for _, name := range names {
		require.NoError(t, os.WriteFile(file(name), []byte(name), 0o600))
	}
	i.killSidecar("app")
	for _, name := range names {
		content, err := os.ReadFile(file(name))
		require.NoError(t, err)
		require.Equal(t, name, string(content))
	}
}
