package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/webhook"
)

// namedVersion matches the version in the name of Remora's image or chart.
var namedVersion = regexp.MustCompile(`\bremora[:-](\d+\.\d+\.\d+)`)

// TestOneVersion checks that the chart, the manifests, the binaries and the manual name the version
// that a release builds.
func TestOneVersion(t *testing.T) {
	r := testRelease()
	r.version = "v" + treeVersion
	require.Equal(t, r.image(), webhook.DefaultImage, "the default sidecar image of the binaries")
	require.Contains(t, r.ldflags(), "version.release=v"+treeVersion+" ")

	read := func(name string) string {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		return string(text)
	}
	for name, want := range map[string]string{
		"manifests/chart/Chart.yaml":  "\nversion: " + treeVersion + "\nappVersion: " + treeVersion + "\n",
		"manifests/chart/values.yaml": "\nimage: " + r.image() + "\n",
		"docs/reference/formats.md":   "\n| " + treeVersion + " |", // a row in the table of releases
	} {
		assert.Regexp(t, regexp.QuoteMeta(want), read(filepath.Join(r.root, name)), name)
	}
	for _, pattern := range []string{"manifests/*/*.yaml", "manifests/*/*/*.yaml", "docs/*/*.md"} {
		names, err := filepath.Glob(filepath.Join(r.root, pattern))
		require.NoError(t, err)
		require.NotEmpty(t, names, pattern)
		for _, name := range names {
			for _, m := range namedVersion.FindAllStringSubmatch(read(name), -1) {
				assert.Equal(t, treeVersion, m[1], "%s names %s", name, m[0])
			}
		}
	}
}

// TestOtherVersionsAreRefused checks that a tag cannot release sources that name another version.
func TestOtherVersionsAreRefused(t *testing.T) {
	require.NoError(t, matchesTree("v"+treeVersion))
	require.NoError(t, matchesTree("v"+treeVersion+"-rc.1"))
	require.Error(t, matchesTree("v"+treeVersion+"0"))
	require.ErrorContains(t, run("v7.8.9", "amd64", t.TempDir(), testRelease().destination), "differs from that of the sources")
}
