package block

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// A check tool prints the names of files, and a bundle redacts only quoted text.
func TestOutputOfAToolIsQuoted(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for end, want := range map[string]string{"exit 4": "exit status 4", "kill -9 $$": "signal: killed"} {
		require.NoError(t, os.WriteFile(dir+"/e2fsck", []byte("#!/bin/sh\necho 'Entry \"a'; echo in /b\n"+end), 0o700))
		require.EqualError(t, tool{command: "e2fsck"}.run("device"), "e2fsck: "+want+`: "Entry \"a in /b"`)
	}
}
