// Package supervisor is the harness for tests of the remora binary. It builds the binary, starts
// `remora dev` (the supervisor) with a manifest, waits for the mounts, and cleans up all processes
// and mounts afterwards.
//
// The package treats the binary as a black box and never accesses a mount. Only workers do: a
// worker is a child process of the test binary, so a hung mount cannot block the test itself.
package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/block"
)

// Programs holds the binaries that tests run, and the directory for their files.
type Programs struct {
	Remora string   // path of the binary under test
	Self   string   // world-executable copy of the test binary; `go test` may remove the original
	Base   string   // directory for all files of the run, accessible to all users
	Env    []string // additional environment for Remora; unlike t.Setenv, safe in parallel tests
}

// Workers maps names to functions that the test binary runs in a child process.
type Workers map[string]func(args []string) error

// Main implements TestMain. It builds the binary from source, initializes p and runs the tests.
//
// If the test binary is invoked as "worker NAME ARGS...", Main runs that worker instead. A worker
// prints its result to standard output. An error is printed to standard error and sets the exit
// code to 1. Main also runs the block helper, which a holder in the test process starts.
func Main(m *testing.M, name, source string, p *Programs, workers Workers) (code int) {
	if len(os.Args) > 2 && os.Args[1] == "worker" {
		return workers.do(os.Args[2], os.Args[3:])
	}
	if len(os.Args) > 1 && os.Args[1] == block.HelperCommand {
		helper := func([]string) error { return block.RunHelper(os.Stdin, os.Stdout) }
		return Workers{block.HelperCommand: helper}.do(block.HelperCommand, nil)
	}
	code, err := p.run(m, name, source)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		return 1
	}
	return code
}

func (w Workers) do(role string, args []string) int {
	do, ok := w[role]
	if !ok {
		fmt.Fprintf(os.Stderr, "unknown worker %q\n", role)
		return 2
	}
	if err := do(args); err != nil {
		fmt.Fprintf(os.Stderr, "worker %s %s: %v\n", role, strings.Join(args, " "), err)
		return 1
	}
	return 0
}

func (p *Programs) run(m *testing.M, name, source string) (code int, err error) {
	if p.Base, err = os.MkdirTemp("", "remora-"+name+"-"); err != nil {
		return 1, err
	}
	defer func() {
		if mounts, mountErr := Mounts(p.Base); mountErr != nil || len(mounts) > 0 {
			err = errors.Join(fmt.Errorf("not removing %s because it still contains mounts: %v", p.Base, mounts), mountErr)
		} else if code == 0 {
			err = os.RemoveAll(p.Base)
		} else {
			fmt.Fprintf(os.Stderr, "%s: test files are kept in %s\n", name, p.Base)
		}
	}()
	if err := os.Chmod(p.Base, 0o755); err != nil {
		return 1, err
	}
	p.Remora, p.Self = filepath.Join(p.Base, "remora"), filepath.Join(p.Base, "worker")
	exe, err := os.Executable()
	if err != nil {
		return 1, err
	}
	if err := copyProgram(p.Self, exe); err != nil {
		return 1, err
	}
	// A build with a cold cache can take more than five minutes on a busy machine.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", p.Remora, source)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return 1, fmt.Errorf("build remora: %w\n%s", err, out)
	}
	return m.Run(), nil
}

func copyProgram(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// TempDir is like t.TempDir, but the directory is accessible to all users. It is kept if the test
// fails or if it still contains a mount.
func (p *Programs) TempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(p.Base, strings.ReplaceAll(t.Name(), "/", "-")+"-")
	require.NoError(t, err)
	require.NoError(t, os.Chmod(dir, 0o755))
	t.Cleanup(func() {
		if mounts, err := Mounts(dir); err == nil && len(mounts) == 0 && !t.Failed() {
			require.NoError(t, os.RemoveAll(dir))
		}
	})
	return dir
}

// Need skips the test unless it runs as root and can open /dev/fuse.
func Need(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: remora dev mounts file systems")
	}
	f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("needs FUSE: %v", err)
	}
	require.NoError(t, f.Close())
}
