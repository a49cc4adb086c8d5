package main

import (
	"os"
	"path/filepath"

	"github.com/remora-storage/remora/hack/programs"
)

// archive describes the archive of binaries for one platform.
type archive struct {
	system, arch string
	plugin       string // the binary that krew installs
}

func (r release) archiveName(a archive) string { return r.name("-" + a.system + "-" + a.arch) }

// archives writes all binaries for Linux, which are in built/ARCH, and builds and writes the kubectl
// plugin for macOS and Windows.
func (r release) archives(dir, built string, archs []string, licenses []file) (all []archive, err error) {
	for _, arch := range archs {
		linux := archive{"linux", arch, "remora-cluster"}
		if err := r.pack(dir, linux, licenses, filepath.Join(built, arch), programs.Names()...); err != nil {
			return nil, err
		}
		all = append(all, linux)
		for _, system := range []string{"darwin", "windows"} {
			a, from := archive{system: system, arch: arch}, filepath.Join(built, system+"-"+arch)
			if a.plugin, err = programs.BuildPlugin(from, system, arch, r.ldflags()); err != nil {
				return nil, err
			}
			if err := r.pack(dir, a, licenses, from, a.plugin); err != nil {
				return nil, err
			}
			all = append(all, a)
		}
	}
	return all, nil
}

// pack writes an archive with the licenses, and the binaries in the directory from.
func (r release) pack(dir string, a archive, licenses []file, from string, binaries ...string) error {
	top := r.archiveName(a)
	var files []file
	for _, l := range licenses {
		files = append(files, file{name: top + "/" + l.name, data: l.data})
	}
	for _, name := range binaries {
		data, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		files = append(files, file{name: top + "/" + name, data: data, executable: true})
	}
	return r.tarball(filepath.Join(dir, top+".tar.gz"), files)
}
