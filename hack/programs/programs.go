// Package programs builds Remora's static programs and the files of its image. The same sources and the same Go make the same bytes, from any
// folder, whatever flags the environment has for go build.
package programs

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/hack/image"
)

// Names returns the programs, as they are called below cmd.
func Names() []string { return []string{"remora", "remora-cluster", "remora-init"} }

// ParseArchitectures reads names with commas between: those that Remora is built for, each once.
func ParseArchitectures(text string) ([]string, error) {
	built := []string{"amd64", "arm64"}
	archs := strings.Split(text, ",")
	for i, a := range archs {
		switch {
		case !slices.Contains(built, a):
			return nil, fmt.Errorf("architecture %q is not supported; allowed: %s; fix: ARCH=%s", a, strings.Join(built, ", "), strings.Join(built, ","))
		case slices.Contains(archs[:i], a):
			return nil, fmt.Errorf("architecture %q is listed twice in %q; fix: remove the duplicate", a, text)
		}
	}
	return archs, nil
}

// Build puts the programs into dir, under their own names. Ldflags are more flags for the linker, such as what `remora version` says; nothing
// else of version control, of this machine or of its environment is in a program.
func Build(dir, arch, ldflags string) error {
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid= " + ldflags, "-o", dir + string(filepath.Separator)}
	for _, n := range Names() {
		args = append(args, "./cmd/"+n)
	}
	cmd := exec.Command("go", args...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GOEXPERIMENT=") }),
		"CGO_ENABLED=0", "GOOS=linux", "GOARCH="+arch, "GOAMD64=v1", "GOARM64=v8.0", "GOFIPS140=off", "GOFLAGS=-mod=readonly", "GOWORK=off")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build for %s: %w\n%s", arch, err, output)
	}
	return nil
}

// Platform is Remora's image for one architecture: the programs in dir, the authorities that TLS trusts, the tools of block volumes, more, and nothing else.
func Platform(dir, arch string, more ...image.File) (image.Platform, error) {
	caCerts, err := image.CACertificates()
	if err != nil {
		return image.Platform{}, err
	}
	files := []image.File{
		// Where programs look for the authorities of TLS: a receiver of traces may be anywhere.
		{Path: "/etc/ssl/certs/ca-certificates.crt", Mode: 0o644, Data: caCerts},
		// Where an injected pod mounts its node's disk directories. The program cannot be called /remora because of it.
		{Path: "/remora/disks", Mode: fs.ModeDir | 0o755},
		{Path: "/tmp", Mode: fs.ModeDir | fs.ModeSticky | 0o777},
		{Path: "/etc/passwd", Mode: 0o644, Data: []byte("root:x:0:0:root:/:/\nnobody:x:65534:65534:nobody:/:/\n")},
		{Path: "/etc/group", Mode: 0o644, Data: []byte("root:x:0:\nnogroup:x:65534:\n")},
	}
	for _, n := range Names() {
		files = append(files, image.File{Path: "/bin/" + n, Mode: 0o755, From: filepath.Join(dir, n)})
	}
	tools, err := blockTools(arch)
	if err != nil {
		return image.Platform{}, err
	}
	return image.Platform{Architecture: arch, Files: slices.Concat(files, tools, more), Entrypoint: []string{"/bin/remora-init", "/bin/remora"}, User: "65534:65534"}, nil
}
