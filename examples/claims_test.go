package examples_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// TestMigrationScript runs the init container script of claims.yaml on two directories, both with
// the local shell and tools and with busybox, which small images use.
func TestMigrationScript(t *testing.T) {
	text := script(t)
	for name, shell := range shells(t) {
		t.Run(name, func(t *testing.T) {
			old, fresh := t.TempDir(), t.TempDir()
			run := func() (string, error) {
				c := exec.Command(shell[0], append(shell[1:], strings.NewReplacer("/old", old, "/new", fresh).Replace(text))...)
				c.Env = []string{"PATH=" + os.Getenv("PATH")}
				if name != "sh" {
					c.Env = []string{"PATH=" + filepath.Dir(shell[0])}
				}
				out, err := c.CombinedOutput()
				return string(out), err
			}
			require.NoError(t, os.Mkdir(filepath.Join(old, "lost+found"), 0o700))
			out, err := run()
			require.NoError(t, err, out)
			require.Empty(t, names(t, fresh), "initdb and others refuse a directory with anything in it")

			write(t, old, "PG_VERSION", "15\n")
			write(t, old, "-rf", "a name")
			write(t, old, "..hidden", "another")
			require.NoError(t, os.Mkdir(filepath.Join(old, "base"), 0o700))
			write(t, old, "base/1", strings.Repeat("row\n", 1000))
			require.NoError(t, os.Link(filepath.Join(old, "base/1"), filepath.Join(old, "linked")))
			require.NoError(t, os.Symlink("/nowhere", filepath.Join(old, "dangling")))
			require.NoError(t, os.Chmod(old, 0o750))

			write(t, fresh, "mine", "written since")
			out, err = run()
			require.Error(t, err)
			require.Contains(t, out, "mine already exists")
			require.Equal(t, []string{"mine"}, names(t, fresh))

			// With this marker, the existing file counts as left over from an interrupted copy.
			write(t, fresh, ".taking-along", "")
			out, err = run()
			require.NoError(t, err, out)
			require.Equal(t, []string{"-rf", "..hidden", ".taken-along", "PG_VERSION", "base", "dangling", "linked"}, names(t, fresh))
			diff, err := exec.Command("diff", "-r", "--no-dereference", "-x", "lost+found", "-x", ".taken-along", old, fresh).CombinedOutput()
			require.NoError(t, err, string(diff))
			a, b := stat(t, fresh, "base/1"), stat(t, fresh, "linked")
			require.Equal(t, a.Ino, b.Ino, "hard links")
			require.EqualValues(t, 0o750, stat(t, fresh, ".").Mode&0o777)

			write(t, fresh, "PG_VERSION", "16\n")
			out, err = run()
			require.NoError(t, err, out)
			version, err := os.ReadFile(filepath.Join(fresh, "PG_VERSION"))
			require.NoError(t, err)
			require.Equal(t, "16\n", string(version), "a second run must not overwrite newer data")

			write(t, old, "base/1", "written after a rollback")
			out, err = run()
			require.Error(t, err, "the application would start on an outdated copy")
			require.Contains(t, out, "has changed since it was copied")
		})
	}
}

// TestMigrationScriptWithoutFreeSpace checks that the script rejects a volume that is too small
// before it starts a copy that may take hours.
func TestMigrationScriptWithoutFreeSpace(t *testing.T) {
	old, fresh, tools := t.TempDir(), t.TempDir(), t.TempDir()
	write(t, old, "rows", strings.Repeat("row\n", 10_000))
	require.NoError(t, os.WriteFile(filepath.Join(tools, "df"), []byte("#!/bin/sh\necho Filesystem 1024-blocks Used Available Capacity Mounted on\necho \"store-db-0     9  1   8  1% $2\"\n"), 0o755))
	c := exec.Command("sh", "-c", strings.NewReplacer("/old", old, "/new", fresh).Replace(script(t)))
	c.Env = []string{"PATH=" + tools + ":" + os.Getenv("PATH")}
	out, err := c.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), ", 8 KiB free\n")
	require.Contains(t, string(out), "not enough free space")
	require.Equal(t, []string{".taking-along"}, names(t, fresh))
}

func script(t *testing.T) string {
	data, err := os.ReadFile("claims.yaml")
	require.NoError(t, err)
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					InitContainers []struct{ Command []string } `yaml:"initContainers"`
				}
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(data, &set))
	return set.Spec.Template.Spec.InitContainers[0].Command[2]
}

// shells returns the local shell and, if it is installed, a busybox shell whose directory holds
// only busybox tools.
func shells(t *testing.T) map[string][]string {
	all := map[string][]string{"sh": {"sh", "-c"}}
	if busybox, err := exec.LookPath("busybox"); err == nil {
		bin := t.TempDir()
		require.NoError(t, exec.Command(busybox, "--install", "-s", bin).Run())
		all["busybox"] = []string{filepath.Join(bin, "sh"), "-c"}
	}
	return all
}

func write(t *testing.T, dir, name, text string) {
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

func names(t *testing.T, dir string) (all []string) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

func stat(t *testing.T, dir, name string) syscall.Stat_t {
	var s syscall.Stat_t
	require.NoError(t, syscall.Lstat(filepath.Join(dir, name), &s))
	return s
}
