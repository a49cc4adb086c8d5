package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// file is an entry in a release archive.
type file struct {
	name       string // path in the archive
	data       []byte
	executable bool
}

// tarball writes a .tar.gz archive of the files, in the given order. Entries are owned by root and
// have the commit's timestamp.
func (r release) tarball(name string, files []file) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(r.write(f, files), f.Close())
}

func (r release) write(w io.Writer, files []file) error {
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Mode: 0o644, Size: int64(len(f.data)), ModTime: r.time, Typeflag: tar.TypeReg, Format: tar.FormatPAX}
		if f.executable {
			h.Mode = 0o755
		}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		if _, err := t.Write(f.data); err != nil {
			return err
		}
	}
	return errors.Join(t.Close(), z.Close())
}

// treeVersion is the version that the chart, the manifests, the default sidecar image and the
// upgrade page name. A prerelease replaces it in the chart and the manifests.
const treeVersion = "0.3.0"

// chart packages the Helm chart as `helm package` would, with the release's version and image.
func (r release) chart(dir string) error {
	files, err := r.tree("manifests/chart", "remora")
	if err != nil {
		return err
	}
	found := 0
	for i, f := range files {
		if f.name == "remora/Chart.yaml" {
			text := strings.ReplaceAll(string(f.data), "ersion: "+treeVersion+"\n", "ersion: "+r.number()+"\n")
			files[i].data, found = []byte(text), strings.Count(text, "ersion: "+r.number()+"\n")
		}
	}
	if found != 2 {
		return fmt.Errorf("manifests/chart/Chart.yaml must set version and appVersion to %s; found %d of 2", treeVersion, found)
	}
	return r.tarball(filepath.Join(dir, r.name(".tgz")), files)
}

// manifests writes an archive of the kustomize manifests, for `kubectl apply -k`.
func (r release) manifests(dir string) error {
	var all []file
	for _, part := range []string{"base", "components", "overlays"} {
		files, err := r.tree("manifests/"+part, r.name("-manifests/"+part))
		if err != nil {
			return err
		}
		all = append(all, files...)
	}
	return r.tarball(filepath.Join(dir, r.name("-manifests.tar.gz")), all)
}

// examples writes the archive of the example manifests, which the quickstart applies.
func (r release) examples(dir string) error {
	files, err := r.tree("examples", r.name("-examples"))
	if err != nil {
		return err
	}
	return r.tarball(filepath.Join(dir, r.name("-examples.tar.gz")), files)
}

// tree reads the source directory from, skipping Go files, and replaces the image with the
// release's image. The returned files keep their relative paths, under the directory to.
func (r release) tree(from, to string) ([]file, error) {
	var files []file
	top, images := filepath.Join(r.root, from), 0
	err := filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || filepath.Ext(path) == ".go" {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		const image = defaultRepository + ":"
		images += strings.Count(string(data), image+treeVersion)
		below, err := filepath.Rel(top, path)
		files = append(files, file{name: to + "/" + filepath.ToSlash(below), data: []byte(strings.ReplaceAll(string(data), image+treeVersion, r.image()))})
		return err
	})
	if err == nil && images == 0 && (from == "manifests/base" || from == "manifests/chart") {
		err = fmt.Errorf("%s does not reference the image remora-storage/remora:%s, so it would install the wrong version", from, treeVersion)
	}
	return files, err
}
