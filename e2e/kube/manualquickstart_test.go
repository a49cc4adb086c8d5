//go:build kube

package kube

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/variant"
	"github.com/remora-storage/remora/volume"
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
// a cluster without Remora to the cleanup. Before the cleanup, it loses etcd and recovers from that.
func TestManualQuickstart(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	t.Cleanup(u.uninstallChart)
	u.useKustomization(*remoraName)
	u.system("delete", "crd", "volumes.remora.dev") // first, because the controller removes the finalizers
	u.system("delete", "-k", u.dir, "--ignore-not-found")
	u.clusterCommand("etcd-save")
	u.followQuickstart(*remoraName, u.loseEtcd)
}

// loseEtcd powers off all nodes, which discards the keys in their memory, and restores a backup of etcd from
// before the quickstart. It then recovers the databases from the disks, and a snapshot from the local bucket.
func (u *operator) loseEtcd(sh terminal) {
	t, demo := u.t, *u.space
	demo.name = "demo"
	startSingle := func() {
		demo.class(singleClass, "{replicas: 1}")
		demo.apply(oneReplica(statefulSet("db", 1, idleContainer())))
	}
	startSingle()
	replicaNode := demo.ready("db-0").Spec.NodeName
	sum := demo.writeRandom("db-0", "/data/file", 4)
	for _, pod := range []string{"pg-0", "annotated-0"} {
		demo.kubectl("exec", pod, "--", "psql", "-c", "CREATE TABLE late AS SELECT generate_series(1, 5000)")
	}
	u.until("the shares of the single replica's key", func() bool {
		o := demo.object("data-db-0")
		return u.hasKeyShare(o.PodNode(), o.ID()) && u.hasKeyShare(volume.KeyHolder(o), o.ID())
	})
	for _, node := range allNodes {
		u.clusterCommand("node-kill", node)
	}
	u.clusterCommand("etcd-restore")
	for _, node := range allNodes {
		u.clusterCommand("node-up", node)
	}
	require.Empty(t, u.kubectl("get", "namespace", "remora-system", "remora-bucket", "demo", "--ignore-not-found"))
	require.Empty(t, u.kubectl("get", "secrets", "-A", "-o", "name", "-l", volume.LabelKeyNamespace+"=demo"))

	sh.run(u.step("1. Install Remora", "namespace.yaml"))
	sh.run(u.step("1. Install Remora", "helm install"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "create namespace"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "label"))
	u.kubectl("cordon", replicaNode)
	startSingle() // too early, and on the wrong node
	demo.awaitEvent("db-0", volume.ReasonStranded, "kubectl remora adopt")
	u.uncordon(replicaNode)
	require.Regexp(t, `demo +pvc-.* data-pg-0 .*Stranded`, sh.run(u.step("Recover from a lost etcd", "kubectl remora adopt -A")))
	sh.run(u.step("Recover from a lost etcd", "--all"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "postgres.yaml"))
	sh.run(u.step("3. Run PostgreSQL on a claim", "rollout status"))
	sh.run(u.step("6. Use annotations instead of a claim", "apply"))
	sh.run(u.step("6. Use annotations instead of a claim", "rollout status"))
	for _, pod := range []string{"pg-0", "annotated-0"} {
		require.Equal(t, "5000\n", demo.kubectl("exec", pod, "--", "psql", "-Atc", "SELECT count(*) FROM late"))
	}
	demo.ready("db-0")
	require.Equal(t, sum, demo.readDirect("db-0", "/data/file"))

	sh.run(u.step("2. Check the installation", "doctor"))
	u.until("the snapshot to be listed again", func() bool {
		_, err := demo.try("get", "snapshots.remora.dev", "monday")
		return err == nil
	})
	sh.run(u.step("5. Take a snapshot and restore it", "DROP TABLE"))
	sh.run(u.step("5. Take a snapshot and restore it", "snapshot revert"))
	require.Regexp(t, `(?m)^ +1000$`, sh.run(u.step("5. Take a snapshot and restore it", "until")))
}

// hasKeyShare reports whether a node's ledger has a share of a volume's key.
func (s *space) hasKeyShare(node, id string) bool {
	records, _ := filepath.Glob(s.dataPath(node, ".node/volumes/*")) // the pattern is valid
	return slices.ContainsFunc(records, func(path string) bool {
		record, _ := os.ReadFile(path) // a record that is being replaced is read at the next call
		return bytes.Contains(record, []byte(id)) && bytes.Contains(record, []byte(`"share"`))
	})
}

// followQuickstart runs the quickstart from the sources.
func (u *operator) followQuickstart(image string, beforeCleanup ...func(terminal)) {
	sh := terminal{filepath.Join(u.t.TempDir(), "variables")}
	helmDir := filepath.Dir(u.program("helm", "kubernetes-helm")) // the last variable is PATH
	u.dir, u.env = u.k.root, append(u.env, u.env[len(u.env)-1]+":"+helmDir, "IMAGE="+image, "AUTH="+variant.RegistryAuth(u.k.stateDir))
	sh.run(u.step("From the sources", "EXAMPLES="))
	u.continueQuickstart(sh, beforeCleanup...)
}

// continueQuickstart runs the numbered steps in a cluster without Remora, and leaves Remora installed. In
// the strict cluster, it also runs the steps for a private registry and for default-deny policies.
func (u *operator) continueQuickstart(sh terminal, beforeCleanup ...func(terminal)) {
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

	for _, more := range beforeCleanup {
		more(sh)
	}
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
