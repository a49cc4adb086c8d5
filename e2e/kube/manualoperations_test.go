//go:build kube

package kube

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume"
)

// TestManualDailyOperations inspects a volume, drains its pod's node, and deletes and undeletes it.
func TestManualDailyOperations(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	p := u.startDatabase()
	u.onNode(p.Spec.NodeName)
	require.Contains(t, u.step("Operations", "status -A").run(), "data-db-0")
	require.NotContains(t, u.step("Operations", "doctor").run(), u.name+"/")
	require.Contains(t, u.step("Operations", "verify").run(), "all replicas are the same")
	require.Contains(t, u.step("See the whole cluster", "top -A").run(), u.name+"/data-db-0")
	require.Contains(t, u.step("See the whole cluster", "capacity").run(), u.name)
	get := u.step("Read the state of a volume", "kubectl get")
	headings := func(table string) []string { return strings.Fields(strings.SplitN(table, "\n", 2)[0]) }
	require.Equal(t, headings(get.Output), headings(get.run()))

	u.until("the guards", func() bool { return len(u.readyPods("guard")) == 3 })
	require.Contains(t, u.step("Drain a node", "drain-check").run(), "can be drained")
	u.step("Drain a node", "kubectl drain").runDrain()
	require.NotEqual(t, p.Spec.NodeName, u.podAfter(p).Spec.NodeName)
	require.Positive(t, u.waitForResume("db-0"))
	u.step("Drain a node", "uncordon").run()
	u.inSync("data-db-0", 3)

	id := u.object("data-db-0").ID()
	deleted := u.step("Delete and undelete a volume", "kubectl delete").start()
	u.waitForEvent("DeletionWaits", "db-0")
	u.stopDatabase()
	deleted()
	require.Contains(t, u.step("Delete and undelete a volume", "undelete -A").run(), id)
	u.step("Delete and undelete a volume", "undelete -n").run()
	u.startAgain()
}

// TestManualWarm warms a volume that evicts. Other volumes reject the command.
func TestManualWarm(t *testing.T) {
	_, s := newColdSpace(t, "evictAbove: 64Mi,")
	u := newOperator(s)
	u.applyBacked(statefulSet("db", 1, idleContainer()), u.name, "")
	u.ready("db-0")
	u.waitForEvent("EvictionEnabled", "")
	u.writeRandom("db-0", "/data/file", 4)
	u.step("Operations", "warm").run()
}

// TestManualRemoveNode moves a pod and its replica to a fourth node.
func TestManualRemoveNode(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	p := u.startDatabase()
	node := p.Spec.NodeName
	u.onNode(node)
	u.addEmptyNode("n4")
	defer u.deleteNode("n4")
	defer func() { u.mustRemora("evacuate", node, "--cancel") }()

	u.step("Remove a node", "kubectl remora evacuate n1").run()
	u.step("Remove a node", "kubectl drain").runDrain()
	require.Contains(t, u.step("Remove a node", "--wait").run(), "no volume needs "+node)
	require.False(t, volume.HasMember(new(u.object("data-db-0").Volume()), node))
	u.podAfter(p)
	require.Positive(t, u.waitForResume("db-0"))
	u.requireSameReplicas("data-db-0")
	u.stopDatabase() // the pod may be on n4
}

// TestManualLostQuorum destroys the nodes of two replicas.
func TestManualLostQuorum(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	p := u.startDatabase()
	u.onNode(p.Spec.NodeName)
	lost := otherThan(p.Spec.NodeName)
	for _, node := range lost {
		u.clusterCommand("node-kill", node)
		require.NoError(t, os.RemoveAll(u.dataPath(node)))
	}
	u.until("a controller on the remaining node, and the diagnosis", func() bool {
		out, _ := u.remora("doctor")
		return u.readyPods("controller")[p.Spec.NodeName] != nil && strings.Count(out, "is on a node that is not ready") >= 2
	})

	out, err := u.step("Recover from a lost quorum", "kubectl remora accept-loss data-db-0").try()
	require.Error(t, err)
	require.Contains(t, out, "would continue with its replica on "+p.Spec.NodeName)
	require.Zero(t, u.object("data-db-0").Status.AcceptedLosses)
	u.step("Recover from a lost quorum", "--accept-data-loss").run()
	u.step("Recover from a lost quorum", "delete node").run()
	u.waitForWrites(p)

	for _, node := range lost {
		u.clusterCommand("node-up", node)
	}
	u.requireSameReplicas("data-db-0")
}

// TestManualUninstall stops Remora, removes it with and without its data, and adopts a volume whose
// objects were lost.
func TestManualUninstall(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	u.startDatabase()
	u.reinstallAfterTest()
	u.useKustomization(*remoraName)
	id := u.object("data-db-0").ID()
	reinstall := func() { require.NoError(t, u.k.install(t.Context(), "self-signed")) }
	remove := func() {
		u.stopDatabase()
		u.step("Uninstall and reinstall", "delete crd").run()
		u.step("Uninstall and reinstall", "-k .").run()
	}

	remove()
	reinstall()
	u.until("the nodes to recreate the Volume", func() bool { return u.object("data-db-0").ID() == id })
	u.startAgain()

	u.stopDatabase()
	u.step("Uninstall and reinstall", "deployment,daemonset,pdb").run()
	u.until("the controllers to stop", func() bool {
		return u.kubectl("-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-controller", "-o", "name") == ""
	})
	u.kubectl("delete", "namespace", u.name, "--wait=false")
	u.awaitFindings(`volume `+u.name+`/data-db-0: its deletion waits: .*controller is not running`,
		`namespace `+u.name+`: its deletion waits: .*volume `+u.name+`/data-db-0`)
	u.step("Uninstall and reinstall", "finalizers").run()
	u.gone("namespace", u.name)
	u.createNamespace()
	reinstall()
	u.step("Recover from a lost etcd", "data-db-0").run()
	u.startAgain()

	remove()
	u.step("Uninstall and reinstall", "remora-keys").run()
	wipe := u.step("Uninstall and reinstall", "/var/lib/remora")
	for _, node := range allNodes {
		require.NoError(t, u.k.cluster(context.WithoutCancel(t.Context()), "exec", node, "sh", "-c", wipe.Script))
		left, err := filepath.Glob(u.dataPath(node, "*"))
		require.NoError(t, err)
		require.Empty(t, left)
	}
}
