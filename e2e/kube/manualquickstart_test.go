//go:build kube

package kube

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/variant"
)

// terminal runs steps as if they were typed into one shell: a variable that one sets is visible to the
// next.
type terminal struct {
	variables string // the file that holds the shell's variables between steps
}

// run runs a step, which must succeed, and returns its output.
func (sh terminal) run(s step) string {
	s.u.t.Helper()
	s.u.t.Logf("$ %s", s.Script)
	s.Script = sh.wrap(s.Script)
	out, err := s.try()
	require.NoError(s.u.t, err)
	s.u.t.Log(tail(out, 6))
	return out
}

func (sh terminal) wrap(script string) string {
	return fmt.Sprintf("[ ! -e %[1]q ] || . %[1]q\nset -a\ntrap 'export -p >%[1]q' EXIT\n%s", sh.variables, script)
}

// TestManualQuickstart follows docs/start/quickstart.md, with its steps for the test cluster, from
// a cluster without Remora to the cleanup.
func TestManualQuickstart(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	t.Cleanup(u.uninstallChart)
	u.useKustomization(*remoraName)
	u.system("delete", "crd", "volumes.remora.dev") // first, because the controller removes the finalizers
	u.system("delete", "-k", u.dir, "--ignore-not-found")
	u.followQuickstart(*remoraName)
}

// followQuickstart runs the quickstart from the sources.
func (u *operator) followQuickstart(image string) {
	sh := terminal{filepath.Join(u.t.TempDir(), "variables")}
	helmDir := filepath.Dir(u.program("helm", "kubernetes-helm")) // the last variable is PATH
	u.dir, u.env = u.k.root, append(u.env, u.env[len(u.env)-1]+":"+helmDir, "IMAGE="+image, "AUTH="+variant.RegistryAuth(u.k.stateDir))
	sh.run(u.step("From the sources", "EXAMPLES="))
	u.continueQuickstart(sh)
}

// continueQuickstart runs the numbered steps in a cluster without Remora, and leaves Remora installed. In
// the strict cluster, it also runs the steps for a private registry and for default-deny policies.
func (u *operator) continueQuickstart(sh terminal) {
	t, strict := u.t, u.k.variant.Strict
	t.Cleanup(func() { u.undoQuickstart(sh) })

	sh.run(u.step("In the test cluster", "EXAMPLES="))
	sh.run(u.step("In the test cluster", "sed -i"))

	sh.run(u.step("1. Install Remora", "PATH"))
	sh.run(u.step("1. Install Remora", "namespace.yaml"))
	if strict {
		sh.run(u.step("1. Install Remora", "create secret"))
		sh.run(u.step("1. Install Remora", "SETTINGS="))
	}
	sh.run(u.step("1. Install Remora", "helm install"))
	require.Contains(t, sh.run(u.step("2. Check the installation", "doctor")), "not an off-site backup")

	sh.run(u.step("3. Run PostgreSQL on a claim", "create namespace"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "label"))
	if strict {
		sh.run(u.step("3. Run PostgreSQL on a claim", "create secret"))
		sh.run(u.step("3. Run PostgreSQL on a claim", "network-policy.yaml"))
	}
	sh.run(u.step("3. Run PostgreSQL on a claim", "postgres.yaml"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "rollout status"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "CREATE TABLE"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "3/3"))
	require.Contains(t, sh.run(u.step("3. Run PostgreSQL on a claim", "remora status")), "3/3")

	lost := strings.TrimSpace(sh.run(u.step("4. Lose a node", "NODE=")))
	sh.run(u.step("In the test cluster", "node-kill"))
	require.Regexp(t, `(?m)^ +1000$`, sh.run(u.step("4. Lose a node", "until")))
	require.Contains(t, sh.run(u.step("4. Lose a node", "get events")), "node "+lost+" is lost")
	sh.run(u.step("In the test cluster", "node-up"))
	sh.run(u.step("4. Lose a node", "condition=Ready"))
	sh.run(u.step("4. Lose a node", "rollout status"))
	sh.run(u.step("4. Lose a node", "3/3"))

	require.Contains(t, sh.run(u.step("5. Take a snapshot and restore it", "snapshot create")), "Crash")
	sh.run(u.step("5. Take a snapshot and restore it", "DROP TABLE"))
	sh.run(u.step("5. Take a snapshot and restore it", "remora restore"))
	sh.run(u.step("5. Take a snapshot and restore it", "apply"))
	sh.run(u.step("5. Take a snapshot and restore it", "rollout status"))
	require.Regexp(t, `(?m)^ +1000$`, sh.run(u.step("5. Take a snapshot and restore it", "SELECT count")))
	sh.run(u.step("5. Take a snapshot and restore it", "snapshot revert"))
	require.Regexp(t, `(?m)^ +1000$`, sh.run(u.step("5. Take a snapshot and restore it", "until")))

	sh.run(u.step("6. Use annotations instead of a claim", "apply"))
	sh.run(u.step("6. Use annotations instead of a claim", "rollout status"))
	require.Contains(t, sh.run(u.step("6. Use annotations instead of a claim", "get volumes")), "data-annotated-0")

	sh.run(u.step("7. Clean up", "delete namespace"))
}

// undoQuickstart removes what a failed TestManualQuickstart leaves behind.
func (u *operator) undoQuickstart(sh terminal) {
	if !u.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.t.Context()), *waitTimeout)
	defer cancel()
	u.t.Log(u.k.state(ctx, "demo"))
	cmd := exec.CommandContext(ctx, "bash", "-c", sh.wrap(`
		[ -z "$NODE" ] || bin/cluster node-up $NODE
		kubectl delete --ignore-not-found --timeout=2m namespace/demo`))
	cmd.Dir, cmd.Env = u.dir, u.env
	out, err := cmd.CombinedOutput()
	u.t.Logf("cleanup: %v\n%s", err, out)
}
