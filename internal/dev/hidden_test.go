package dev

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWarnsOfFilesHiddenByMount covers an application that keeps writing while its volume is
// unmounted. The files land in the bare mount point, and the next start must warn that the mount
// hides them.
func TestWarnsOfFilesHiddenByMount(t *testing.T) {
	const warning = "files were written to the mount point while no volume was mounted"
	dir := t.TempDir()
	r := start(t, dir, set("db", "default", 1))
	r.waitReady()
	require.NotContains(t, r.out.String(), warning)
	r.stop()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pods", "db-0", "data", "lost"), nil, 0o600))

	r = start(t, dir, set("db", "default", 1))
	r.waitReady()
	require.Equal(t, 1, strings.Count(r.out.String(), warning), "%s", r.out)
	r.waitOutput("entries=1")
	r.stop()
	require.FileExists(t, filepath.Join(dir, "pods", "db-0", "data", "lost"))
}
