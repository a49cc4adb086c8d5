//go:build kube

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// victim is a process that a test signals.
type victim struct{ node, pid string }

// TestAPIServerOutage kills the node plugins, the keepers and the sidecar while the API server is
// down. The application must see no error.
func TestAPIServerOutage(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	find := func(p *corev1.Pod, container string, which func([]string) string) victim {
		return victim{p.Spec.NodeName, strings.Fields(which(s.processes(p, container)))[0]}
	}
	first, last := func(all []string) string { return all[0] }, func(all []string) string { return all[len(all)-1] }
	sidecar, plugins := find(p, "remora", last), s.readyPods("node")
	var before, after []victim
	for _, node := range allNodes {
		before, after = append(before, find(plugins[node], "node", first)), append(after, find(s.readyPods("keeper")[node], "keeper", first))
	}
	s.clusterCommand("api-down")
	back := time.After(*outage)
	for _, v := range before {
		s.inNode(v.node, "kill -9 "+v.pid)
	}
	s.until("the next plugin", func() bool { return strings.Contains(s.logOnNode(p, "remora"), "holds the mount again") })
	for _, v := range append(after, sidecar) {
		s.inNode(v.node, "kill -9 "+v.pid)
		s.waitForWrites(p)
	}
	<-back
	t.Logf("FIGURE API server down for %v: no error, longest call %s", *outage, s.waitForWrites(p))
	s.clusterCommand("api-up")
	s.requireSameReplicas("data-db-0")
	require.Equal(t, p.UID, s.pod("db-0").UID)
}

// TestEtcdRestored restores an etcd backup that predates a failover, a membership change and the
// creation of a volume. The Volume objects must be brought up to date again.
func TestEtcdRestored(t *testing.T) {
	s := newFaultySpace(t)
	old := s.startDatabase()
	s.clusterCommand("etcd-save")
	s.apply(barePod("later", annotated("data"), "", shell("app", "data", "exec tools wait")))
	s.inSync("data-later", 3)
	s.kubectl("delete", "pod", "later")
	s.clusterCommand("node-kill", old.Spec.NodeName)
	p := s.podAfter(old)
	s.clusterCommand("node-up", old.Spec.NodeName)
	s.waitForHealthyCluster()
	for _, n := range []int{1, 3} {
		require.NoError(t, s.setSpec("data-db-0", fmt.Sprintf(`{"replicas":%d}`, n)))
		s.inSync("data-db-0", n)
	}
	want, later := s.object("data-db-0").Status, s.object("data-later")
	acknowledged, _ := progress(s.logOnNode(p, "writer"))

	// A controller can miss a short outage, and its watches then wait for a version in the future.
	var controllers []victim
	for _, p := range s.readyPods("controller") {
		controllers = append(controllers, victim{p.Spec.NodeName, strings.Fields(s.processes(p, "controller")[0])[0]})
	}
	signalControllers := func(signal string) {
		for _, v := range controllers {
			s.inNode(v.node, "kill -"+signal+" "+v.pid)
		}
	}
	signalControllers("STOP")
	s.clusterCommand("etcd-restore")
	restored := time.Now()
	signalControllers("CONT")
	s.until("the Volume objects to be up to date", func() bool {
		st := s.object("data-db-0").Status
		return st.Epoch >= want.Epoch && slices.Equal(st.Members, want.Members) && s.object("data-later").ID() == later.ID()
	})
	t.Log("FIGURE the Volume objects are up to date after", time.Since(restored).Round(time.Millisecond))
	for _, node := range allNodes { // Kubernetes requires a kubelet restart after an etcd restore
		s.clusterCommand("node-kill", node)
		s.clusterCommand("node-up", node)
	}
	s.until("the writer", func() bool { return s.resumed("db-0") >= acknowledged })
	t.Log("FIGURE the restored pod has all records after", time.Since(restored).Round(time.Millisecond))
	s.requireSameReplicas("data-db-0")
	s.requireSameReplicas("data-later")
}

// requireRecovered waits until the Volume of startDatabase is back, and starts the database on it.
func (s *space) requireRecovered(id string) {
	s.t.Helper()
	s.until("the Volume to be restored", func() bool { return s.object("data-db-0").ID() == id })
	s.until("the webhook", func() bool { return s.tryApply(database(1)) == nil })
	require.Positive(s.t, s.waitForResume("db-0"))
	s.requireSameReplicas("data-db-0")
}

func (s *space) stopDatabase() { s.kubectl("delete", "statefulset", "db", "--cascade=foreground") }

// TestAdoptAfterUninstall recovers a volume after Remora was uninstalled and its namespace deleted.
func TestAdoptAfterUninstall(t *testing.T) {
	s := newFaultySpace(t)
	s.startDatabase()
	id := s.object("data-db-0").ID()
	s.stopDatabase()
	s.reinstallAfterTest()
	s.kubectl("delete", "crd", "volumes.remora.dev")
	_, err := s.k.run(t.Context(), "", "delete", "-k", filepath.Join(s.k.root, "bin", "e2e-kustomize"), "--ignore-not-found")
	require.NoError(t, err)
	s.deleteNamespace()
	s.createNamespace()
	require.NoError(t, s.k.install(t.Context(), "self-signed"))
	require.Empty(t, s.object("data-db-0").UID, "a recreated namespace may belong to another tenant")
	s.mustRemora("adopt", "data-db-0")
	s.requireRecovered(id)
}

// TestUndelete recovers a volume after deleting the Volume, and after deleting its namespace. Finally,
// it deletes the volume permanently.
func TestUndelete(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.startDatabase()
	first := s.object("data-db-0")
	s.kubectl("delete", "volumes.remora.dev", "data-db-0", "--wait=false")
	s.until("the DeletionWaits event", func() bool { return len(s.eventsOf(s.name, "DeletionWaits")) > 0 })
	s.waitForWrites(s.ready("db-0"))
	s.stopDatabase()
	s.until("the Volume to be deleted", func() bool { return s.object("data-db-0").UID == "" })
	require.Contains(t, s.mustRemora("undelete"), first.ID())
	s.mustRemora("undelete", "data-db-0")
	s.requireRecovered(first.ID())

	s.deleteNamespace()
	s.createNamespace()
	s.mustRemora("undelete", "data-db-0")
	s.requireRecovered(first.ID())

	// A keeper that dies while it creates a replica leaves one that no Volume lists.
	stray := s.dataPath(first.Status.Members[0].Node, s.name, first.Status.Members[0].Disk, "replicas", "0123456789abcdef")
	require.NoError(t, os.Mkdir(stray, 0o755))
	require.NoError(t, os.WriteFile(stray+"/superblock", nil, 0o644))
	require.NoError(t, s.setSpec("data-db-0", `{"reclaim":"Delete","keepFor":"1s"}`))
	s.stopDatabase()
	s.until("the volume key to be deleted", func() bool {
		key := client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: volume.KeySecret(first.ID())}
		return apierrors.IsNotFound(s.k.objects.Get(t.Context(), key, &corev1.Secret{}))
	})
	for _, m := range first.Status.Members {
		require.NoDirExists(t, s.dataPath(m.Node, s.name, m.Disk))
	}
}
