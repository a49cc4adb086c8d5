//go:build kube

package kube

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/e2e/internal/procedure"
)

// operator runs the commands of docs/operate/upgrade.md and docs/operate/operations.md in a shell,
// with the test's namespace as the current one. TestProceduresAreTested checks that the tests name
// every command.
type operator struct {
	*space
	commands procedure.Commands
	dir      string   // the working directory
	env      []string // the shell's environment
	examples []string // pairs of a name in the pages, and the name that replaces it
}

func newOperator(s *space) *operator {
	t := s.t
	if *installed || *offline {
		t.Skip("may reinstall Remora, which -installed and -offline do not")
	}
	require.NoError(t, exclusive("a command of the manual"))
	commands, err := procedure.Read(s.k.root)
	require.NoError(t, err)
	u := &operator{space: s, commands: commands, dir: t.TempDir(), examples: []string{"-n shop", "-n " + s.name}}

	config, err := clientcmd.LoadFromFile(s.k.config)
	require.NoError(t, err)
	config.Contexts[config.CurrentContext].Namespace = s.name
	file := filepath.Join(t.TempDir(), "kubeconfig")
	require.NoError(t, clientcmd.WriteToFile(*config, file))
	path := []string{filepath.Join(s.k.root, "bin"), filepath.Dir(s.k.kubectl), os.Getenv("PATH")}
	u.env = append(os.Environ(), "KUBECONFIG="+file, "PATH="+strings.Join(path, ":"))
	return u
}

// onNode makes n1 in the pages mean the given node, and n2 and n3 the others.
func (u *operator) onNode(node string) {
	others := otherThan(node)
	u.examples = append(u.examples, " n1", " "+node, " n2", " "+others[0], " n3", " "+others[1])
}

// step is one command of a page.
type step struct {
	procedure.Command
	u *operator
}

// step returns the command of a section that equals or contains text. Both arguments must be literals.
func (u *operator) step(section, text string) step {
	u.t.Helper()
	c, err := u.commands.Find(section, text)
	require.NoError(u.t, err)
	c.Script = strings.NewReplacer(u.examples...).Replace(c.Script)
	return step{c, u}
}

// try runs the command, and returns its output.
func (s step) try() (string, error) {
	ctx, cancel := context.WithTimeout(s.u.t.Context(), *waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", s.Script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.u.dir, s.u.env, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s, section %q: %s: %w\n%s", s.Page, s.Section, s.Script, err, out)
	}
	return string(out), err
}

// run runs the command, which must succeed, and returns its output.
func (s step) run() string {
	s.u.t.Helper()
	out, err := s.try()
	require.NoError(s.u.t, err)
	s.u.t.Logf("$ %s\n%s", s.Script, tail(out, 6))
	return out
}

// runDrain runs a drain, and repeats it after the one error that the page documents.
func (s step) runDrain() {
	s.u.t.Helper()
	s.u.until("the drain", func() bool {
		out, err := s.try()
		if !strings.Contains(out, guardChanged) {
			require.NoError(s.u.t, err)
		}
		return err == nil
	})
}

// start runs the command in the background. It must have succeeded when wait returns.
func (s step) start() (wait func()) {
	done := make(chan error, 1)
	go func() {
		_, err := s.try()
		done <- err
	}()
	return func() { require.NoError(s.u.t, <-done) }
}

// reinstallAfterTest restores the installation that the other tests expect.
func (s *space) reinstallAfterTest() {
	s.t.Cleanup(func() { require.NoError(s.t, s.k.install(context.WithoutCancel(s.t.Context()), "self-signed")) })
}

// useKustomization makes the working directory that of a kustomization with the given image.
func (u *operator) useKustomization(image string) {
	overlay, err := filepath.Rel(u.dir, filepath.Join(u.k.root, "manifests", "overlays", "self-signed"))
	require.NoError(u.t, err)
	require.NoError(u.t, u.k.writeKustomization(u.dir, overlay, image))
}

// startAgain starts the database, which must find its data.
func (u *operator) startAgain() {
	u.t.Helper()
	u.until("the webhook", func() bool { return u.tryApply(database(1)) == nil })
	require.Positive(u.t, u.waitForResume("db-0"))
	u.inSync("data-db-0", 3)
}

// withoutRemora removes the suite's installation until the test ends.
func withoutRemora(t *testing.T) *operator {
	u := newOperator(newFaultySpace(t))
	u.system("delete", "crd", "volumes.remora.dev") // first, because the controller removes the finalizers
	u.system("delete", "-k", filepath.Join(u.k.root, "bin", "e2e-kustomize"), "--ignore-not-found")
	t.Cleanup(u.uninstallChart)
	return u
}
