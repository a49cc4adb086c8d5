package programs

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/hack/image"
)

// PackageStatusDir is the directory in the image that holds the control file of each included
// Debian package.
const PackageStatusDir = "/var/lib/dpkg/status.d"

// blockTools returns the file system tools that package block runs, and their shared libraries. The
// files come from Debian packages.
func blockTools(arch string) ([]image.File, error) {
	if _, err := exec.LookPath("apt-get"); err != nil {
		fmt.Fprintln(os.Stderr, "image: apt-get not found, omitting mkfs and fsck; build on Debian to support block volumes")
		return nil, nil
	}
	var output bytes.Buffer
	cmd := exec.Command("hack/scripts/block-tools", arch)
	cmd.Stderr = &output
	dir, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("get e2fsprogs and xfsprogs for %s: %w\n%s", arch, err, &output)
	}
	p := packages{dir: strings.TrimSpace(string(dir)), files: map[string]image.File{}}
	for _, tool := range []string{"mke2fs", "e2fsck", "resize2fs", "mkfs.xfs", "xfs_repair"} {
		if err := p.addFile("/sbin/" + tool); err != nil {
			return nil, err
		}
	}
	// The tools read /etc/mtab to verify that a device is not mounted.
	mtab := image.File{Path: "/etc/mtab", Mode: os.ModeSymlink | 0o777, Link: "/proc/self/mounts"}
	return append(slices.Collect(maps.Values(p.files)), mtab), nil
}

// packages collects files for the image. The directory dir has one subdirectory per unpacked Debian
// package.
type packages struct {
	dir   string
	files map[string]image.File
}

// addFile finds the binary or library with the base name of path in the unpacked packages, and adds
// it to the image at path. It also adds the file's dependencies.
func (p packages) addFile(path string) error {
	if _, ok := p.files[path]; ok {
		return nil
	}
	for _, subdir := range []string{"sbin", "usr/sbin", "lib/*-linux-gnu", "usr/lib/*-linux-gnu"} {
		found, _ := filepath.Glob(filepath.Join(p.dir, "*", subdir, filepath.Base(path)))
		if len(found) == 0 {
			continue
		}
		p.files[path] = image.File{Path: path, Mode: 0o755, From: found[0]}
		name, _, _ := strings.Cut(strings.TrimPrefix(found[0], p.dir+"/"), "/")
		p.addPackageInfo(name)
		needs, err := dependencies(found[0])
		for i := 0; i < len(needs) && err == nil; i++ {
			err = p.addFile(needs[i])
		}
		return err
	}
	return fmt.Errorf("no package in %s contains %s; add its package to hack/scripts/block-tools", p.dir, filepath.Base(path))
}

// addPackageInfo adds a package's license, and its control file at the path where image scanners
// look for package versions.
func (p packages) addPackageInfo(name string) {
	license := "/usr/share/doc/" + name + "/copyright"
	for path, from := range map[string]string{license: license, PackageStatusDir + "/" + name: "control"} {
		if data, err := os.ReadFile(filepath.Join(p.dir, name, from)); err == nil {
			p.files[path] = image.File{Path: path, Mode: 0o644, Data: data}
		}
	}
}

// dependencies returns the paths of the shared libraries and the dynamic loader that an ELF file
// needs.
func dependencies(file string) ([]string, error) {
	f, err := elf.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	paths, err := f.ImportedLibraries()
	for i := range paths {
		paths[i] = "/lib/" + paths[i]
	}
	if s := f.Section(".interp"); s != nil && err == nil {
		loader, err := io.ReadAll(s.Open())
		return append(paths, strings.TrimRight(string(loader), "\x00")), err
	}
	return paths, err
}
