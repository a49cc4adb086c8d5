package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/hack/image"
)

// pauseImage builds the pod sandbox image unless it exists. Nodes import all archives in images/
// when they start.
func (c cluster) pauseImage(ctx context.Context) error {
	tar := c.path("images", "pause.tar")
	if _, err := os.Stat(tar); err == nil {
		return nil
	}
	root, err := binaries.Root(ctx)
	if err != nil {
		return err
	}
	program := c.path("images", "pause")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", program, "./e2e/cluster/pause")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if combined, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the pause binary: %w\n%s", err, combined)
	}
	return image.WriteFile(tar, image.Image{Name: "remora.test/pause:1", Platforms: []image.Platform{{
		Architecture: runtime.GOARCH,
		Files:        []image.File{{Path: "/pause", Mode: 0o755, From: program}},
		Entrypoint:   []string{"/pause"},
	}}})
}

// load imports image archives into the default nodes, and into the spare node if it is running. An
// existing tag is moved to the new image. A node in a VM keeps the images that it had before.
func (c cluster) load(ctx context.Context, archives []string) error {
	results := make(chan error)
	up := slices.DeleteFunc(c.nodes(), func(n node) bool {
		return c.alive(n.vm()) || !c.alive(n.String()) && !slices.Contains(c.defaultNodes(), n)
	})
	if len(archives) > 0 && strings.HasPrefix(archives[0], "--node=") {
		var err error
		if up, err = c.nodesOf([]string{strings.TrimPrefix(archives[0], "--node=")}); err != nil {
			return err
		}
		archives = archives[1:]
	}
	for _, n := range up {
		go func() {
			for _, a := range archives {
				if err := c.importInto(ctx, n, a); err != nil {
					results <- fmt.Errorf("%s: %s: %w", n, a, err)
					return
				}
			}
			results <- nil
		}()
	}
	var errs []error
	for range up {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

// importInto imports an image archive into a node. It passes the archive on standard input, because
// the node's own mounts may hide the host's file.
func (c cluster) importInto(ctx context.Context, n node, archive string) error {
	f, err := os.Open(filepath.Clean(archive))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	line, err := c.inside(n, "ctr", "-n", "k8s.io", "images", "import", "-")
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdin = f
	if combined, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, combined)
	}
	return nil
}
