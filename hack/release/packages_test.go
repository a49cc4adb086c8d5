package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
)

func TestSBOMListsDebianPackages(t *testing.T) {
	const control = "Package: e2fsprogs\nVersion: 1.47.0-2+b2\nArchitecture: arm64\nDescription: one\n .\n two\n"
	packages, err := debianPackages([]image.Platform{{Files: []image.File{
		{Path: "/sbin/e2fsck", Data: []byte("\x7fELF")},
		{Path: "/var/lib/dpkg/status.d/e2fsprogs", Data: []byte(control)},
	}}})
	require.NoError(t, err)
	require.Len(t, packages, 1)

	dir := t.TempDir()
	require.NoError(t, testRelease().writeSBOM(dir, nil, packages...))
	text, err := os.ReadFile(filepath.Join(dir, "remora-7.8.9.cdx.json"))
	require.NoError(t, err)
	require.Contains(t, string(text), `"purl": "pkg:deb/debian/e2fsprogs@1.47.0-2%2Bb2?arch=arm64"`)
}
