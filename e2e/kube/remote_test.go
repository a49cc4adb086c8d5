//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// witnessedRemotely is the spec of a class whose pods have remote mounts on n3, which only has witnesses.
const witnessedRemotely = "witness: true, locality: preferred, witnessNodeSelector: {kubernetes.io/hostname: n3},"

// TestRemoteMounts moves the pod of a claim between a remote mount and a replica, in both modes. Meanwhile the
// sidecar is killed, the claim grows, and a guest takes the mount over.
func TestRemoteMounts(t *testing.T) {
	parallel(t)
	classes := newLocalSpace(t)
	classes.class(classes.name, "{"+witnessedRemotely+" keepFor: 0s}")
	modes := map[string]string{"files": "mode: filesystem", "block": "mode: block, fs: xfs"}
	for name, parameters := range modes {
		modes[name] = classes.storageClass(name, "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+classes.name+", "+parameters+"}")
	}
	s := classes.neighbor("app")
	start := func(suffix, node string) {
		for name := range modes {
			s.apply(barePod(name+suffix, "", usesClaim(name)+selectNode(node), idleContainer()))
		}
	}
	for name, class := range modes {
		s.apply(claim(name, class, "1Gi"))
	}
	start("", "n3")
	sums := map[string]string{}
	for name := range modes {
		s.awaitEvent(s.ready(name).Name, "VolumeRemote", "does not select this node")
		sums[name] = s.writeRandom(name, "/data/file", 4)
		s.restartSidecar(name)
		s.expand(name, "2Gi")
	}
	start("-guest", "n3")
	for name := range modes {
		s.ready(name + "-guest")
	}
	require.Contains(t, s.mustRemora("status"), "remote mount, served by the keeper on n")
	for name := range modes {
		s.until("the usage of "+name, func() bool { return s.object(s.bound(name)).Status.Used != "" })
	}
	require.Contains(t, s.kubectl("get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/block:9440/proxy/metrics"),
		"remora_volume_filesystem_used_bytes{")
	s.kubectl("delete", "pod", "files", "block", "--timeout=2m")
	for name := range modes {
		sums[name] += s.writeRandom(name+"-guest", "/data/more", 1)
		size, err := strconv.Atoi(strings.Fields(s.inPod(name+"-guest", "df -Pm /data | tail -n 1"))[1])
		require.NoError(t, err)
		require.Greater(t, size, 1900)
	}
	for _, node := range []string{"n1", "n3"} {
		s.kubectl("delete", "pod", "--all", "--timeout=2m")
		start("", node)
		for name := range modes {
			s.ready(name)
			require.Equal(t, node == "n3", s.object(s.bound(name)).Status.Remote)
			require.Equal(t, sums[name], s.inPod(name, "md5sum </data/file")+s.inPod(name, "md5sum </data/more"), name)
		}
	}
}

// TestRemoteDiskGrowsOnALateNode expands a block-backed claim while the node plugin of its pod is cut off
// from the API server. The sidecar receives the new size from the owner first.
func TestRemoteDiskGrowsOnALateNode(t *testing.T) {
	s := newFaultySpace(t)
	s.class(s.name, "{"+witnessedRemotely+" keepFor: 0s}")
	parameters := "parameters: {mode: block, fs: xfs, class: " + s.name + "}"
	s.apply(claim("data", s.storageClass("block", "volumeBindingMode: WaitForFirstConsumer, "+parameters), "1Gi"))
	s.apply(barePod("app", "", usesClaim("data")+selectNode("n3"), idleContainer()))
	s.awaitEvent(s.ready("app").Name, "VolumeRemote", "does not select this node")
	mounts := s.diskOperations("app", "mount")

	system := &space{t: t, k: s.k, name: "remora-system"}
	defer s.drop("n3")
	s.drop("n3", "postrouting ip daddr "+system.ready(system.pluginOn("n3")).Status.PodIP+" tcp sport { 443, 6443 }")
	s.kubectl("patch", "pvc", "data", "-p", `{"spec":{"resources":{"requests":{"storage":"2Gi"}}}}`)
	s.until("an attempt to grow the disk", func() bool { return s.diskOperations("app", "mount") > mounts })
	require.Less(t, s.mebibytes("app", "app"), 1100)

	s.drop("n3")
	s.expand("data", "2Gi")
	require.Greater(t, s.mebibytes("app", "app"), 1900)
}

// TestDisklessPool runs PostgreSQL on a fourth node, which stores nothing. It compares pgbench with a pod on a
// storage node, kills the owner's keeper, and then the pod's node.
func TestDisklessPool(t *testing.T) {
	admin := newFaultySpace(t)
	admin.addEmptyNode("n4")
	defer admin.deleteNode("n4")
	admin.kubectl(append([]string{"label", "--overwrite", "nodes"}, append(slices.Clone(allNodes), "example.com/pool=storage")...)...)
	defer admin.kubectl("label", "nodes", "--all", "example.com/pool-")
	admin.class(admin.name, "{replicas: 3, locality: preferred, remoteWrites: pipelined, nodeSelector: {example.com/pool: storage}}")
	s := admin.neighbor("app")
	s.kubectl(append([]string{"cordon"}, allNodes...)...)
	s.applyBacked(tolerateNodeLoss(statefulSet("db", 1, postgresServer())), admin.name, "")
	s.until("the pod to be scheduled", func() bool { p := s.pod("db-0"); return p != nil && p.Spec.NodeName != "" })
	s.kubectl(append([]string{"uncordon"}, allNodes...)...)
	s.applyBacked(barePod("local", annotated("data"), selectNode("n1"), postgresServer()), admin.name, "")
	for _, name := range []string{"db-0", "local"} {
		s.initPostgres(s.ready(name))
		s.inSync("data-"+name, 3)
		require.Equal(t, name == "db-0", s.object("data-"+name).Status.Remote)
	}
	require.NoDirExists(t, s.dataPath("n4", s.name))
	s.mustRemora("doctor")
	t.Log("FIGURE transactions per second in each round:", s.comparePgbench("db-0", "local"))

	p := s.ready("db-0")
	bench := s.startPgbench(p, 20*time.Second)
	s.kill(s.readyPods("keeper")[s.object("data-db-0").Status.OwnerNode], "keeper")
	bench()
	s.inSync("data-db-0", 3)
	acknowledged, _ := s.killNodeUnderLoad(p)
	s.until("another pod", func() bool { now := s.pod("db-0"); return now != nil && now.UID != p.UID })
	p = s.ready("db-0")
	s.until("PostgreSQL", func() bool { return s.commits(p) })
	s.requireCommits(p, acknowledged)
	require.False(t, s.object("data-db-0").Status.Remote)
}

// startPgbench runs pgbench for a time. wait requires that no transaction has failed.
func (s *space) startPgbench(p *corev1.Pod, d time.Duration) (wait func()) {
	var out strings.Builder
	bench := postgresClient(s.t.Context(), p, "pgbench", "-n", "-c4", "-P1", fmt.Sprint("-T", d.Seconds()))
	bench.Stdout, bench.Stderr = &out, &out
	transactions := func() string { return s.postgres(p, "psql", "-Atc", "select count(*) from pgbench_history") }
	before := transactions()
	require.NoError(s.t, bench.Start())
	s.until("transactions", func() bool { return transactions() != before })
	return func() {
		require.NoError(s.t, bench.Wait(), out.String())
		require.Contains(s.t, out.String(), "number of failed transactions: 0 ")
		rates := regexp.MustCompile(`progress: .* s, ([\d.]+) tps`).FindAllStringSubmatch(out.String(), -1)
		require.NotEqual(s.t, "0.0", rates[len(rates)-1][1], out.String())
		s.t.Logf("FIGURE %s: %d of %d seconds without a transaction", p.Name, strings.Count(out.String(), " 0.0 tps"), len(rates))
	}
}

// TestFailedDiskContinues fails the disk under two busy pods, one in each mode, and an idle one.
func TestFailedDiskContinues(t *testing.T) {
	admin := newFaultySpace(t)
	admin.mountDisks("4G", "a")
	admin.configure(`disks: [{path: /run/disks/a, tags: [ssd]}]`)
	s := admin.neighbor("app")
	s.class(s.name, "{replicas: 3, diskTags: [ssd], locality: preferred, remoteWrites: pipelined}")
	block := strings.Replace(annotated("data"), "{", "{data.remora.dev/mode: block, ", 1)
	s.applyBacked(barePod("files", annotated("data"), selectNode("n1"), postgresServer(), writerContainer("data")), s.name, "")
	s.applyBacked(barePod("block", block, selectNode("n1"), postgresServer()), s.name, "")
	s.applyBacked(barePod("idle", annotated("data"), selectNode("n1"), idleContainer()), s.name, "")
	names := []string{"files", "block", "idle"}
	var benches []func()
	for _, name := range names[:2] {
		s.initPostgres(s.ready(name))
		s.inSync("data-"+name, 3)
	}
	s.ready("idle")
	sum := s.inPod("idle", "seq 100000 >/data/unsynced; md5sum </data/unsynced")
	for _, name := range names[:2] {
		benches = append(benches, s.startPgbench(s.pod(name), 25*time.Second))
	}
	s.failDiskUnder("data-files", "n1")
	for _, name := range names {
		s.awaitEvent(name, "VolumeRemote", "its disk on node n1 has failed")
	}
	for i, wait := range benches {
		wait()
		p := s.ready(names[i])
		s.requireCommits(p, []string{"1"})
		require.Zero(t, restarts(p, "server")+restarts(p, "remora"))
	}
	s.waitForWrites(s.pod("files"))
	require.Equal(t, sum, s.inPod("idle", "dd if=/data/unsynced iflag=direct bs=1M 2>/dev/null | md5sum"))
}
