package supervisor

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// Release is a commit in this repository's history, whose programs a test runs.
type Release struct{ root, commit string }

// FindRelease resolves a Git revision in the clone that contains the working directory.
func FindRelease(ctx context.Context, revision string) (r Release, err error) {
	if r.root, err = binaries.Root(ctx); err != nil {
		return r, err
	}
	if r.commit, err = r.git(ctx, "rev-parse", "--verify", revision+"^{commit}"); err != nil {
		return r, fmt.Errorf("this clone lacks commit %s, which the test builds; run `git fetch --unshallow origin` "+
			"(or `git fetch origin %[1]s`) and rerun the test: %w", revision, err)
	}
	return r, nil
}

// Extract writes the source of the release to an existing directory, whose path must be absolute.
func (r Release) Extract(ctx context.Context, dir string) error {
	archive := filepath.Join(dir, "source.tar")
	if _, err := r.git(ctx, "archive", "-o", archive, r.commit); err != nil {
		return err
	}
	if _, err := output(ctx, dir, "tar", "-xf", archive); err != nil {
		return err
	}
	return os.Remove(archive)
}

// Cached returns the path of a file that is built from the release. If binaries.Cache lacks the
// file, build must write it to the given path. All clones share the result, and concurrent callers
// wait for one build.
func (r Release) Cached(name string, build func(path string) error) (string, error) {
	cache, err := binaries.Cache()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, fmt.Sprintf("released-%.12s-%s-%s", r.commit, runtime.Version(), runtime.GOARCH))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.RemoveAll(path + ".new"); err != nil { // an interrupted build may have left it
		return "", err
	}
	if err := build(path + ".new"); err != nil {
		return "", fmt.Errorf("build %s of commit %s: %w", name, r.commit, err)
	}
	return path, os.Rename(path+".new", path)
}

// Released returns the path of a commit's remora binary, which it builds unless it is cached.
func Released(ctx context.Context, commit string) (string, error) {
	r, err := FindRelease(ctx, commit)
	if err != nil {
		return "", err
	}
	return r.Cached("remora", func(path string) error {
		source, err := os.MkdirTemp("", "remora-released-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(source)
		if err := r.Extract(ctx, source); err != nil {
			return err
		}
		// Replace GOFLAGS, so that the build tags or overlay of one run do not end up in the cache.
		_, err = output(ctx, source, "env", "CGO_ENABLED=0", "GOWORK=off", "GOFLAGS=-trimpath -buildvcs=false",
			"go", "build", "-o", path, "./cmd/remora")
		return err
	})
}

// git sets safe.directory, because the tests may run as a user who does not own the clone.
func (r Release) git(ctx context.Context, args ...string) (string, error) {
	return output(ctx, r.root, "git", append([]string{"-c", "safe.directory=*"}, args...)...)
}

func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
