package e2e

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestRaisedVolumeSize checks that a new pod gets the size in its Volume object, even though the
// manifest requests less.
func TestRaisedVolumeSize(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	manifest := statefulSet(1, "100Mi")
	for name, manifest := range map[string]string{"files": manifest, "ext4": withFS(manifest, "ext4")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			i := start(t, filepath.Join(tempDir(t), "dev"), manifest)
			i.shellOutput("echo kept >file")
			i.stop()
			_, err := authority.Modify(t.Context(), authority.Files{Dir: filepath.Join(i.dir, "volumes", "default")}, "data-db-0",
				func(v *v1alpha1.Volume) error { v.Size = 300 << 20; return nil })
			require.NoError(t, err)
			i.startAgain()
			mebibytes, err := strconv.Atoi(strings.Fields(i.shellOutput("grep -q kept file && df --output=size -m ."))[1])
			require.NoError(t, err)
			require.Greater(t, mebibytes, 250)
		})
	}
}
