package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// needKernel skips the test if the kernel is older than the given version (see
// docs/start/install.md).
func needKernel(t *testing.T, major, minor int) {
	t.Helper()
	var name unix.Utsname
	require.NoError(t, unix.Uname(&name))
	release := unix.ByteSliceToString(name.Release[:])
	if !atLeast(t, release, major, minor) {
		t.Skipf("needs Linux %d.%d: this is %s", major, minor, release)
	}
}

func atLeast(t *testing.T, release string, major, minor int) bool {
	t.Helper()
	var x, y int
	_, err := fmt.Sscanf(release, "%d.%d", &x, &y)
	require.NoError(t, err, release)
	return x > major || x == major && y >= minor
}

// TestIDMapped checks ID-mapped mounts, which pods with hostUsers: false use. Both the ID-mapped
// mount and the plain mount must also work after a sidecar restart.
func TestIDMapped(t *testing.T) {
	t.Parallel()
	needKernel(t, 6, 12)
	i := startOne(t)
	mapped := filepath.Join(tempDir(t), "mapped")
	for _, name := range []string{"first", "second"} {
		dir := filepath.Join(i.mount("db-0"), name)
		i.program("", nil, "mkdir", "-p", dir, mapped).run(time.Minute)
		i.worker("", "idmapped", dir, mapped).run(time.Minute)
		i.killSidecar("db-0")
	}
}
