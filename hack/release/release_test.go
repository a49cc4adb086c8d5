package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// clone creates a Git repository with one commit.
func clone(t *testing.T) (dir string, git func(args ...string)) {
	dir = t.TempDir()
	git = func(args ...string) {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-C", dir, "-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "safe.directory=*"}, args...)...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
	}
	git("init", "-q")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "a"), []byte("a"), 0o644))
	git("add", "a")
	git("commit", "-q", "-m", "first")
	return dir, git
}

// TestVersions checks that a release needs a semantic version, and that a version tagged at another
// commit is rejected.
func TestVersions(t *testing.T) {
	dir, git := clone(t)
	for _, version := range []string{"v0.2.0", "v1.0.0-rc.1", "v10.20.30-x-y.7"} {
		r, err := newRelease(dir, version)
		require.NoError(t, err)
		require.Equal(t, version, r.version)
		require.Len(t, r.commit, 40)
		require.Equal(t, r.ldflags(), "-X github.com/remora-storage/remora/internal/version.release="+version+" -X github.com/remora-storage/remora/internal/version.stamp="+r.commit)
	}
	for _, version := range []string{"", "0.2.0", "v0.2", "v01.2.3", "v1.2.3-", "v1.2.3-01", "v1.2.3+build", "latest", "v1.2.3 "} {
		_, err := newRelease(dir, version)
		require.ErrorContains(t, err, "is not a semantic version; allowed: vMAJOR.MINOR.PATCH", version)
	}
	_, err := newRelease(t.TempDir(), "v0.2.0")
	require.ErrorContains(t, err, "run in a Git clone")

	git("tag", "v0.2.0")
	_, err = newRelease(dir, "v0.2.0")
	require.NoError(t, err)
	git("commit", "-q", "--allow-empty", "-m", "second")
	_, err = newRelease(dir, "v0.2.0")
	require.ErrorContains(t, err, "version v0.2.0 is already tagged at commit ")
}

// TestDirtyTree checks that a release from a tree with uncommitted changes is marked as dirty in
// its version, file names and image tag. Untracked files count as changes.
func TestDirtyTree(t *testing.T) {
	dir, _ := clone(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "new.go"), nil, 0o644))
	r, err := newRelease(dir, "v0.2.0")
	require.NoError(t, err)
	require.Equal(t, []string{"new.go"}, r.changes)
	require.Equal(t, "v0.2.0+dirty", r.version)
	require.Equal(t, "0.2.0_dirty", r.tag())
	require.Equal(t, "remora-0.2.0+dirty.tgz", r.name(".tgz"))
	require.Contains(t, r.ldflags(), r.commit+"-dirty")
}

// TestInvalidArgumentsFailEarly checks that invalid arguments are rejected before anything is built
// or the output directory is changed.
func TestInvalidArgumentsFailEarly(t *testing.T) {
	out := t.TempDir()
	precious := filepath.Join(out, "precious")
	require.NoError(t, os.WriteFile(precious, nil, 0o644))
	require.EqualError(t, run("v0.2.0", "amd64,riscv64", out, testRelease().destination), `architecture "riscv64" is not supported; allowed: amd64, arm64; fix: ARCH=amd64,arm64`)
	require.ErrorContains(t, run("v0.2.0", "amd64,amd64", out, testRelease().destination), "listed twice")
	require.ErrorContains(t, run("0.2.0", "amd64", out, testRelease().destination), "is not a semantic version")
	require.ErrorContains(t, destination{"example.org/remora:1", defaultDownloads}.check(), "without a tag")
	require.ErrorContains(t, destination{"localhost:5000/a/remora", "files"}.check(), "an HTTP or HTTPS URL")
	require.ErrorContains(t, replaceable(out), "is not empty and is not an earlier release")
	require.FileExists(t, precious)
	require.NoError(t, replaceable(filepath.Join(out, "new")))
	require.NoError(t, os.WriteFile(filepath.Join(out, sums), nil, 0o644))
	require.NoError(t, replaceable(out))
}

func testRelease() release {
	return release{root: "../..", version: "v7.8.9", commit: strings.Repeat("a", 40), time: time.Unix(1_800_000_000, 0).UTC(),
		destination: destination{defaultRepository, defaultDownloads}}
}

// unpacked returns the content of each file in a .tar.gz archive, by name.
func unpacked(t *testing.T, name string) map[string]string {
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	z, err := gzip.NewReader(bytes.NewReader(data))
	require.NoError(t, err)
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		files[h.Name] = string(content)
	}
}

// TestChartAndManifests checks that the chart and the manifests refer to the release's version and
// image, and that both archives are reproducible.
func TestChartAndManifests(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	for _, dir := range []string{a, b} {
		require.NoError(t, testRelease().chart(dir))
		require.NoError(t, testRelease().manifests(dir))
		require.NoError(t, testRelease().examples(dir))
		require.NoError(t, checksums(dir))
	}
	one, err := os.ReadFile(filepath.Join(a, sums))
	require.NoError(t, err)
	two, err := os.ReadFile(filepath.Join(b, sums))
	require.NoError(t, err)
	require.Equal(t, string(one), string(two))
	check := exec.Command("sha256sum", "-c", "--strict", sums)
	check.Dir = a
	out, err := check.CombinedOutput()
	require.NoError(t, err, string(out))

	chart := unpacked(t, filepath.Join(a, "remora-7.8.9.tgz"))
	require.Contains(t, chart["remora/Chart.yaml"], "\nversion: 7.8.9\nappVersion: 7.8.9\n")
	require.Contains(t, chart["remora/values.yaml"], "\nimage: remora-storage/remora:7.8.9\n")
	require.Subset(t, slices.Collect(maps.Keys(chart)), []string{"remora/values.schema.json", "remora/crds/remora.yaml", "remora/templates/node.yaml", "remora/templates/classes.yaml"})
	manifests := unpacked(t, filepath.Join(a, "remora-7.8.9-manifests.tar.gz"))
	require.Contains(t, manifests["remora-7.8.9-manifests/base/injector/webhook.yaml"], "--image=remora-storage/remora:7.8.9\n")
	examples := unpacked(t, filepath.Join(a, "remora-7.8.9-examples.tar.gz"))
	require.Contains(t, examples["remora-7.8.9-examples/postgres.yaml"], "storageClassName: remora")
	for _, files := range []map[string]string{chart, manifests, examples} {
		for name, text := range files {
			require.NotContains(t, text, "remora:"+treeVersion, name)
			require.NotEqual(t, ".go", filepath.Ext(name))
		}
	}
}

// TestArtifactsNameTheirDestination checks the image in the chart, and the archive in the krew manifest.
func TestArtifactsNameTheirDestination(t *testing.T) {
	dir, r := t.TempDir(), testRelease()
	r.destination = destination{"registry.example.com/storage/remora", "https://files.example.com/"}
	require.NoError(t, r.chart(dir))
	require.Contains(t, unpacked(t, filepath.Join(dir, "remora-7.8.9.tgz"))["remora/values.yaml"], "\nimage: registry.example.com/storage/remora:7.8.9\n")

	require.NoError(t, os.WriteFile(filepath.Join(dir, "remora-7.8.9-linux-arm64.tar.gz"), []byte("abc"), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "remora-7.8.9-windows-amd64.tar.gz"), nil, 0o644))
	require.NoError(t, r.krewManifest(dir, []archive{{"linux", "arm64", "remora-cluster"}, {"windows", "amd64", "kubectl-remora.exe"}}))
	text, err := os.ReadFile(filepath.Join(dir, "remora-7.8.9-krew.yaml"))
	require.NoError(t, err)
	require.Contains(t, string(text), `arch: arm64}}
    uri: https://files.example.com/v7.8.9/remora-7.8.9-linux-arm64.tar.gz
    sha256: "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
    bin: remora-7.8.9-linux-arm64/remora-cluster
  - selector: {matchLabels: {os: windows, arch: amd64}}
`)
	require.Contains(t, string(text), "bin: remora-7.8.9-windows-amd64/kubectl-remora.exe\n")
}

// TestPluginIsPortable checks, without compiling for other systems, that the plugin's own packages use
// no system calls there. `make release` compiles it.
func TestPluginIsPortable(t *testing.T) {
	list := exec.Command("go", "list", "-deps", "-f", "{{if and .Module .Module.Main}}{{.ImportPath}}: {{.Imports}}{{end}}", "../../cmd/kubectl-remora")
	list.Env = append(os.Environ(), "GOOS=windows")
	out, err := list.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "cmd/internal/plugin:")
	for line := range strings.Lines(string(out)) {
		require.NotRegexp(t, `x/sys/unix|go-fuse`, line)
	}
}

func TestPublishRequiresARegistryHost(t *testing.T) {
	for _, repositories := range [][]string{{"storage/remora"}, {"registry.example.com/remora", "charts"}} {
		out, err := exec.Command("../scripts/publish", append([]string{t.TempDir()}, repositories...)...).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), repositories[len(repositories)-1]+" does not begin with a registry's host")
	}
}

// TestSBOM checks that the SBOM follows CycloneDX: references resolve, components have package
// URLs, and the timestamp is the commit's.
func TestSBOM(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, testRelease().writeSBOM(dir, map[string]string{library: "1.26.0", "example.org/b": "v1.0.0", "example.org/a": "v2.0.0+incompatible"}))
	text, err := os.ReadFile(filepath.Join(dir, "remora-7.8.9.cdx.json"))
	require.NoError(t, err)
	var b bom
	require.NoError(t, json.Unmarshal(text, &b))
	require.Equal(t, "2027-01-15T08:00:00Z", b.Metadata.Timestamp)
	require.Equal(t, "pkg:golang/github.com/remora-storage/remora@v7.8.9", b.Metadata.Component.PURL)
	require.Len(t, b.Components, 3)
	require.Equal(t, "pkg:golang/example.org/a@v2.0.0%2Bincompatible", b.Components[0].PURL)
	refs := []string{b.Components[0].Ref, b.Components[1].Ref, b.Components[2].Ref}
	require.Equal(t, []dependency{{Ref: b.Metadata.Component.Ref, DependsOn: refs}}, b.Dependencies)
}
