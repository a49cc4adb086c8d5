// Command build builds the Remora image for each architecture. The image contains only the static
// binaries, the root CA certificates, and mkfs and fsck for block volumes.
//
//	go run ./hack/image/build -name remora:dev -arch amd64,arm64 -o bin/remora-image.tar
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/hack/image"
	"github.com/remora-storage/remora/hack/programs"
)

func main() {
	name := flag.String("name", "remora:dev", "comma-separated image names with tags")
	archs := flag.String("arch", "amd64,arm64", "comma-separated architectures (GOARCH values)")
	out := flag.String("o", "bin/remora-image.tar", "path of the output archive")
	ldflags := flag.String("ldflags", "", "additional linker flags, such as the commit printed by `remora version`")
	flag.Parse()
	if err := build(*name, *archs, *ldflags, *out); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func build(name, architectures, ldflags, out string) error {
	archs, err := programs.ParseArchitectures(architectures)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "remora-image-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	var platforms []image.Platform
	for _, arch := range archs {
		built := filepath.Join(dir, arch)
		if err := programs.Build(built, arch, ldflags); err != nil {
			return err
		}
		p, err := programs.Platform(built, arch)
		if err != nil {
			return err
		}
		platforms = append(platforms, p)
	}
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	var all []image.Image
	for n := range strings.SplitSeq(name, ",") {
		all = append(all, image.Image{Name: n, Platforms: platforms})
	}
	return image.WriteFile(out, all...)
}
