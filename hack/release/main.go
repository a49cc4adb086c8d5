// Command release builds the artifacts of a release: static binaries, the image, the Helm chart,
// the manifests, the examples, a krew manifest, an SBOM and checksums. The same commit and Go
// version produce the same bytes in any directory:
//
//	go run ./hack/release -arch amd64,arm64 -o bin/release
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/hack/image"
	"github.com/remora-storage/remora/hack/programs"
)

const sums = "SHA256SUMS"

func main() {
	version := flag.String("version", "v"+treeVersion, "version to release: that of the sources, or a prerelease such as v"+treeVersion+"-rc.1")
	archs := flag.String("arch", "amd64,arm64", "comma-separated architectures (GOARCH values)")
	out := flag.String("o", "bin/release", "output directory; an earlier release in it is replaced")
	var to destination
	flag.StringVar(&to.repository, "repository", defaultRepository, "image repository that the chart and the manifests name")
	flag.StringVar(&to.downloads, "downloads", defaultDownloads, "URL below which the files of each version are offered, for the krew manifest")
	flag.Parse()
	if err := run(*version, *archs, *out, to); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(version, architectures, out string, to destination) error {
	archs, err := programs.ParseArchitectures(architectures)
	if err != nil {
		return err
	}
	r, err := newRelease(".", version)
	if err != nil {
		return err
	}
	r.destination = to
	if err := errors.Join(matchesTree(version), to.check(), replaceable(out)); err != nil {
		return err
	}
	if len(r.changes) > 0 {
		fmt.Fprintf(os.Stderr, "release: the tree has uncommitted changes (%s), so version %s is not reproducible; "+
			"commit them before publishing a release\n",
			strings.Join(r.changes, ", "), r.version)
	}
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	made, err := os.MkdirTemp(filepath.Dir(out), "release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(made) }()
	if err := errors.Join(os.Chmod(made, 0o755), r.make(made, archs)); err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	if err := os.Rename(made, out); err != nil {
		return err
	}
	list, err := os.ReadFile(filepath.Join(out, sums))
	fmt.Printf("built %s from commit %s in %s:\n%s", r.version, r.commit, out, list)
	return err
}

// matchesTree returns an error unless version is treeVersion or one of its prereleases. Any other
// release would come with the upgrade instructions of a different version.
func matchesTree(version string) error {
	if base, _, _ := strings.Cut(version, "-"); base != "v"+treeVersion {
		return fmt.Errorf("version %s differs from that of the sources; allowed: v%s or a prerelease of it; "+
			"fix: change the version as CONTRIBUTING.md describes", version, treeVersion)
	}
	return nil
}

// replaceable returns an error unless the directory out is missing, is empty or holds an earlier
// release.
func replaceable(out string) error {
	entries, err := os.ReadDir(out)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(out, sums)); err != nil {
		return fmt.Errorf("-o %s is not empty and is not an earlier release (no %s); fix: choose a new directory", out, sums)
	}
	return nil
}

// make writes all files of the release into dir.
func (r release) make(dir string, archs []string) error {
	// Build next to the output, so that `make clean` removes the leftovers of an interrupted run.
	built, err := os.MkdirTemp(filepath.Dir(dir), "release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(built) }()
	for _, arch := range archs {
		if err := programs.Build(filepath.Join(built, arch), arch, r.ldflags()); err != nil {
			return err
		}
	}
	modules, err := linked(built, archs)
	if err != nil {
		return err
	}
	texts, err := licenses(modules)
	if err != nil {
		return err
	}
	archives, err := r.archives(dir, built, archs, texts)
	if err != nil {
		return err
	}
	i := image.Image{Name: r.image()}
	for _, arch := range archs {
		var more []image.File
		for _, t := range texts {
			more = append(more, image.File{Path: "/usr/share/doc/remora/" + t.name, Mode: 0o644, Data: t.data})
		}
		p, err := programs.Platform(filepath.Join(built, arch), arch, more...)
		if err != nil {
			return err
		}
		i.Platforms = append(i.Platforms, p)
	}
	if err := image.WriteFile(filepath.Join(dir, r.name("-image.tar")), i); err != nil {
		return err
	}
	packages, err := debianPackages(i.Platforms)
	if err != nil {
		return err
	}
	if err := errors.Join(r.chart(dir), r.manifests(dir), r.examples(dir), r.krewManifest(dir, archives),
		r.writeSBOM(dir, modules, packages...)); err != nil {
		return err
	}
	return checksums(dir)
}

// checksums writes SHA256SUMS for all files in dir, in the format of sha256sum.
func checksums(dir string) error {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return err
	}
	var list strings.Builder
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&list, "%x  %s\n", sha256.Sum256(data), e.Name())
	}
	return os.WriteFile(filepath.Join(dir, sums), []byte(list.String()), 0o644)
}
