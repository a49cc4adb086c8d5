//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
)

// These are the images that the tests run. postgresImage is built from this machine's PostgreSQL,
// so nothing is downloaded.
const (
	toolsImage    = "remora.test/tools:1"
	postgresImage = "remora.test/postgres:1"
)

// buildTools builds the program in e2e/kube/tools.
func buildTools(ctx context.Context, root, tools string) error {
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-o", tools, "./e2e/kube/tools")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, output)
	}
	return nil
}

// buildImages writes an archive that contains the test images.
func buildImages(ctx context.Context, root, archive string) error {
	tools := filepath.Join(filepath.Dir(archive), "e2e-tools")
	if err := buildTools(ctx, root, tools); err != nil {
		return err
	}
	base, err := busyboxFiles(ctx)
	if err != nil {
		return err
	}
	base = append(base, image.File{Path: "/bin/tools", Mode: 0o755, From: tools},
		image.File{Path: "/etc/passwd", Mode: 0o644, Data: []byte("root:x:0:0:root:/:/bin/sh\napp:x:1000:1000:app:/tmp:/bin/sh\n")},
		image.File{Path: "/etc/group", Mode: 0o644, Data: []byte("root:x:0:\napp:x:1000:\n")})
	sqlite, err := withLibraries(ctx, "/usr/bin/sqlite3")
	if err != nil {
		return err
	}
	postgres, err := postgresFiles(ctx)
	if err != nil {
		return err
	}
	return image.WriteFile(archive, localImage(toolsImage, "/bin/tools", slices.Concat(sqlite, base)...),
		localImage(postgresImage, "/bin/tools", slices.Concat(sqlite, postgres, base)...))
}

// localImage returns an image for this machine's architecture. The entrypoint may be empty.
func localImage(name, entrypoint string, files ...image.File) image.Image {
	return image.Image{Name: name, Platforms: []image.Platform{{Architecture: runtime.GOARCH, Files: files,
		Entrypoint: strings.Fields(entrypoint), Env: []string{"PATH=/bin:/usr/bin:/pg/bin"}}}}
}

// loadImages imports images into the nodes of the local cluster.
func (s *space) loadImages(images ...image.Image) {
	s.t.Helper()
	archive := filepath.Join(s.t.TempDir(), "images.tar")
	require.NoError(s.t, image.WriteFile(archive, images...))
	s.clusterCommand("load", archive)
}

// busyboxFiles returns this machine's busybox with all its commands, and the temporary directories.
func busyboxFiles(ctx context.Context) ([]image.File, error) {
	busybox, err := exec.LookPath("busybox")
	if err != nil {
		return nil, err
	}
	files := []image.File{
		{Path: "/bin/busybox", Mode: 0o755, From: busybox},
		{Path: "/tmp", Mode: fs.ModeDir | fs.ModeSticky | 0o777},
		{Path: "/run", Mode: fs.ModeDir | fs.ModeSticky | 0o777},
	}
	applets, err := exec.CommandContext(ctx, busybox, "--list").Output()
	for a := range strings.FieldsSeq(string(applets)) {
		if a != "busybox" {
			files = append(files, image.File{Path: "/bin/" + a, Mode: fs.ModeSymlink | 0o777, Link: "busybox"})
		}
	}
	return files, err
}

// withLibraries returns the given local binaries and their shared libraries as image files with the
// same paths.
func withLibraries(ctx context.Context, programs ...string) ([]image.File, error) {
	var files []image.File
	for _, p := range programs {
		files = append(files, image.File{Path: p, Mode: 0o755, From: p})
		out, err := exec.CommandContext(ctx, "ldd", p).Output()
		if err != nil {
			return nil, fmt.Errorf("ldd %s: %w", p, err)
		}
		for word := range strings.FieldsSeq(string(out)) {
			if strings.HasPrefix(word, "/") {
				files = append(files, image.File{Path: word, Mode: 0o755, From: word})
			}
		}
	}
	return files, nil
}

// postgresDirectory returns the directory of this machine's newest PostgreSQL binaries, or "".
func postgresDirectory() string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		return ""
	}
	return filepath.Dir(found[len(found)-1])
}

// postgresFiles returns the files of this machine's newest PostgreSQL, with the given additional
// binaries. They keep their paths, because the server finds its files relative to its binary. The
// symlink /pg/bin is on the image's PATH.
func postgresFiles(ctx context.Context, more ...string) ([]image.File, error) {
	bin := postgresDirectory()
	if bin == "" {
		return nil, errors.New("no /usr/lib/postgresql/*/bin/initdb: run hack/scripts/need cluster")
	}
	version := filepath.Base(filepath.Dir(bin))
	var programs []string
	for _, name := range append(more, "postgres", "initdb", "psql", "pgbench") {
		programs = append(programs, filepath.Join(bin, name))
	}
	files, err := withLibraries(ctx, programs...)
	if err != nil {
		return nil, err
	}
	files = append(files, image.File{Path: "/pg/bin", Mode: fs.ModeSymlink | 0o777, Link: bin})
	for _, dir := range []string{filepath.Join("/usr/share/postgresql", version), filepath.Join("/usr/lib/postgresql", version, "lib"), "/usr/share/zoneinfo/Etc"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.Contains(path, "/man/") || strings.Contains(path, "/bitcode/") {
				return err
			}
			if path, err = filepath.EvalSymlinks(path); err != nil {
				return nil // a dangling symlink to a package that is not installed
			}
			files = append(files, image.File{Path: path, Mode: 0o644, From: path})
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}
