// Package programs builds Remora's static binaries and assembles the files of its image. Builds are
// reproducible: the same sources and Go version produce the same bytes, regardless of the working
// directory and of build flags in the environment.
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

// Names returns the names of the binaries, which are also their directories under cmd.
func Names() []string { return []string{"remora", "remora-cluster", "remora-init"} }

// ParseArchitectures parses a comma-separated list of architectures. It rejects unsupported
// architectures and duplicates.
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

// Build compiles the binaries into dir. The ldflags are additional linker flags, such as the
// version for `remora version`. No other information about version control, the machine or the
// environment is embedded.
func Build(dir, arch, ldflags string) error { return build(dir, "linux", arch, ldflags, Names()...) }

// BuildPlugin is like Build, but compiles only the kubectl plugin, for any operating system. It returns
// the name of the file.
func BuildPlugin(dir, system, arch, ldflags string) (string, error) {
	name := "kubectl-remora"
	err := build(dir, system, arch, ldflags, name)
	if system == "windows" {
		name += ".exe"
	}
	return name, err
}

func build(dir, system, arch, ldflags string, names ...string) error {
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid= " + ldflags, "-o", dir + string(filepath.Separator)}
	for _, n := range names {
		args = append(args, "./cmd/"+n)
	}
	cmd := exec.Command("go", args...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GOEXPERIMENT=") }),
		"CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch, "GOAMD64=v1", "GOARM64=v8.0", "GOFIPS140=off", "GOFLAGS=-mod=readonly", "GOWORK=off")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build for %s/%s: %w\n%s", system, arch, err, output)
	}
	return nil
}

// Platform returns the Remora image for one architecture. It contains the binaries in dir, the root
// CA certificates, the tools for block volumes, and the files in more.
func Platform(dir, arch string, more ...image.File) (image.Platform, error) {
	caCerts, err := image.CACertificates()
	if err != nil {
		return image.Platform{}, err
	}
	files := []image.File{
		// The root CAs are needed to verify TLS servers outside the cluster, such as trace
		// collectors.
		{Path: "/etc/ssl/certs/ca-certificates.crt", Mode: 0o644, Data: caCerts},
		// Injected pods mount their node's disk directories here. Because /remora is a directory,
		// the binary cannot be installed at that path.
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
