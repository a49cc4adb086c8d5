package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hanwen/go-fuse/v2/posixtest"
	"github.com/stretchr/testify/require"
)

// TestPosix runs go-fuse's POSIX tests on a mount.
func TestPosix(t *testing.T) {
	i := startOne(t)
	for name, check := range posixtest.All {
		if name == "FcntlFlockLocksFile" {
			// This test expects fcntl and flock locks to exclude each other, as in a FUSE server
			// that handles both. Remora leaves locks to the kernel, where the two kinds are
			// independent, as on ext4. The test also fails on a plain directory.
			continue
		}
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(i.mount("db-0"), name)
			require.NoError(t, os.Mkdir(dir, 0o755))
			check(t, dir)
		})
	}
}
