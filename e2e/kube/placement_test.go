//go:build kube

package kube

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// labelZones gives n1, n2 and n3 the zones a, b and c, until the test ends.
func (s *space) labelZones() {
	for i, node := range allNodes {
		s.setZone(node, string(rune('a'+i)))
	}
	s.t.Cleanup(func() {
		_, err := s.k.run(context.WithoutCancel(s.t.Context()), "", "label", "nodes", "--all", corev1.LabelTopologyZone+"-")
		require.NoError(s.t, err)
	})
}

func (s *space) setZone(node, zone string) {
	s.kubectl("label", "--overwrite", "node", node, corev1.LabelTopologyZone+"="+zone)
}

// awaitReplicasOn waits until a volume has exactly the members on the given nodes.
func (s *space) awaitReplicasOn(volume string, nodes ...string) {
	s.t.Helper()
	s.until(fmt.Sprint("the replicas of ", volume, " on ", nodes), func() bool {
		st := s.object(volume).Status
		return st.Summary.Nodes == strings.Join(nodes, ",") && len(st.Members) == len(nodes) && st.Summary.State == v1alpha1.StateReady
	})
}

// TestZoneSpread moves a pod within a zone, changes the zone of a node, and moves a replica by hand.
func TestZoneSpread(t *testing.T) {
	s := newFaultySpace(t)
	s.labelZones()
	run := func(node string) {
		s.kubectl("delete", "pod", "app", "--ignore-not-found")
		s.apply(barePod("app", "", usesClaim("data")+selectNode(node), writerContainer("data", "-pause", "20ms")))
		s.waitForWrites(s.ready("app"))
	}
	s.apply(claim("data", "remora", "256Mi"))
	run("n3")
	volume := s.bound("data")
	s.inSync(volume, 3)
	s.addEmptyNode("n4")
	defer s.removeNode("n4")
	s.setZone("n4", "a")
	run("n4")
	s.awaitReplicasOn(volume, "n2", "n3", "n4")
	require.Empty(t, s.eventsOf(s.name, "CopyExchanged"), "the node plugin replaces the right replica at once")

	_, err := s.remora("move", volume, "--from=n2", "--to=n1")
	require.ErrorContains(t, err, "zone a of node n1 already has a replica")
	s.kubectl("cordon", "n1")
	s.setZone("n1", "c")
	s.setZone("n3", "a")
	s.until("the condition Placement", func() bool {
		return apimeta.IsStatusConditionFalse(s.object(volume).Status.Conditions, v1alpha1.ConditionPlacement)
	})
	out, _ := s.remora("doctor") // fails because of the finding
	require.Contains(t, out, "the replica on n3 shares zone a with another")
	s.kubectl("uncordon", "n1")
	s.awaitReplicasOn(volume, "n1", "n2", "n4")

	s.setZone("n3", "b")
	s.inSync(volume, 3)
	require.Contains(t, s.mustRemora("move", "data", "--from=n2", "--to=n3", "--wait="+waitTimeout.String()), "the replica is on n3")
	s.requireSameReplicas(volume)
	s.kubectl("delete", "pod", "app")
}

// TestRebalance adds a fourth node to three whose disks are 70% full.
func TestRebalance(t *testing.T) {
	const volumes = 7
	admin := newFaultySpace(t)
	admin.mountDisks("1500M", "a")
	admin.configure("disks: [{path: /run/disks/a}]\nrebalance: even")
	s := admin.neighbor("app")
	var names []string
	for i := range volumes {
		name := fmt.Sprint("data", i)
		s.apply(claim(name, "remora", "256Mi") + "\n---\n" + barePod(name, "", usesClaim(name)+selectNode(allNodes[i%3]), idleContainer()))
	}
	for i := range volumes {
		name := s.ready(fmt.Sprint("data", i)).Name
		s.inPod(name, "dd if=/dev/urandom of=/data/content bs=1M count=120 conv=fsync && md5sum /data/content >/data/sum")
		names = append(names, s.bound(name))
		s.inSync(names[i], 3)
	}
	usage := func() (plan string, percent []int) {
		plan = s.mustRemora("rebalance", "--dry-run")
		for _, match := range regexp.MustCompile(`(?m)^n\d +/run/disks/a +(\d+)%`).FindAllStringSubmatch(plan, -1) {
			n, _ := strconv.Atoi(match[1]) // the pattern has matched digits
			percent = append(percent, n)
		}
		return plan, percent
	}
	plan, before := usage()
	require.GreaterOrEqual(t, slices.Min(before), 68, plan)

	admin.addEmptyNode("n4")
	defer admin.removeNode("n4")
	admin.mountDisk("n4", "1500M", "a")
	began := time.Now()
	s.until("even disks", func() bool {
		settled := true
		for _, name := range names {
			o := s.object(name)
			complete := slices.DeleteFunc(o.Status.Members, func(m v1alpha1.Member) bool { return !m.Votes() || m.Lost })
			require.GreaterOrEqual(t, len(complete), 3, name)
			settled = settled && o.Status.Move.To == "" && len(o.Status.Garbage) == 0
		}
		if !settled {
			return false
		}
		plan, after := usage()
		return len(after) == 4 && slices.Max(after)-slices.Min(after) < 20 && strings.Contains(plan, "no move is needed")
	})
	_, after := usage()
	t.Logf("FIGURE percent used: %v before, %v after %d moves in %v", before, after, len(s.eventsOf(s.name, "CopyExchanged")),
		time.Since(began).Round(time.Second))
	for i, name := range names {
		s.inPod(fmt.Sprint("data", i), "md5sum -c /data/sum")
		s.requireSameReplicas(name)
	}
}

// TestRestoreWithWitness restores and clones into a class whose witness belongs on a tainted node, and
// converts a volume to one replica and back.
func TestRestoreWithWitness(t *testing.T) {
	startSnapshotController(t)
	b, admin := newBackup(t), newFaultySpace(t)
	const witnessed = "replicas: 2, witness: true, keepFor: 0s, witnessNodeSelector: {kubernetes.io/hostname: n3}"
	admin.class(admin.name+"-backed", fmt.Sprintf("{%s, bucket: {url: %q, secret: %s, recoveryKey: %s}}", witnessed, b.url, admin.name, b.public))
	admin.class(admin.name+"-plain", "{"+witnessed+"}")
	admin.backedClass(b, "keepFor: 0s,")
	admin.kubectl("taint", "node", "n3", "example.com/small:NoSchedule")
	defer admin.kubectl("taint", "node", "n3", "example.com/small-")
	s := admin.neighbor("app")
	for _, kind := range []string{"backed", "plain"} {
		class := admin.storageClass(kind, "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+admin.name+"-"+kind+"}")
		s.apply(claim(kind, class, "256Mi"))
		s.inPod(s.mount(kind).Name, "echo content >/data/file && sync /data/file")
		copied := fromClaim(claim(kind+"-copy", class, "256Mi"), kind)
		if kind == "backed" {
			s.volumeSnapshot("first", kind)
			copied = fromSnapshot(claim(kind+"-copy", class, "256Mi"), "first")
		}
		s.apply(copied)
		require.Equal(t, "content", strings.TrimSpace(s.inPod(s.mount(kind+"-copy").Name, "cat /data/file")))
		for _, name := range []string{kind, kind + "-copy"} {
			s.awaitReplicasOn(s.bound(name), allNodes...)
			require.Equal(t, "n3", s.object(s.bound(name)).Status.Witness)
		}
	}
	volume := s.bound("plain-copy")
	require.ErrorContains(t, s.setSpec(volume, `{"replicas":3,"witness":false}`), "set replicas to 1 first")
	require.NoError(t, s.setSpec(volume, `{"replicas":1,"witness":false}`))
	s.awaitReplicasOn(volume, s.pod("plain-copy").Spec.NodeName)
	s.inPod("plain-copy", "echo more >>/data/file && sync /data/file")
	require.NoError(t, s.setSpec(volume, `{"replicas":2,"witness":true}`))
	s.awaitReplicasOn(volume, allNodes...)
	require.Contains(t, s.mustRemora("verify", volume), "the same")
}

// TestNewDisk adds a disk to each of three nodes. It then moves replicas back by hand: once while the
// keeper restarts, once while the pod arrives on that node, and once without a pod.
func TestNewDisk(t *testing.T) {
	admin := newFaultySpace(t)
	admin.mountDisks("1500M", "a")
	admin.configure("disks: [{path: /run/disks/a}, {path: /run/disks/b}]\nrebalance: even")
	s := admin.neighbor("app")
	run := func(name, node string) *corev1.Pod {
		s.kubectl("delete", "pod", name, "--ignore-not-found")
		s.apply(barePod(name, "", usesClaim(name)+selectNode(node), writerContainer("data", "-pause", "20ms")))
		return s.ready(name)
	}
	for _, name := range []string{"first", "second"} {
		s.apply(claim(name, "remora", "512Mi"))
		run(name, "n1")
		s.kubectl("exec", name, "-c", "writer", "--", "dd", "if=/dev/urandom", "of=/data/content", "bs=1M", "count=200", "conv=fsync")
		s.inSync(s.bound(name), 3)
	}
	volume, other := s.bound("first"), s.bound("second")
	diskOf := func(volume, node string) string { return health.DiskID(s.directoryOf(volume, node)) }
	a := diskOf(volume, "n2")
	admin.mountDisks("1500M", "b")
	s.until("a replica on each disk of n2 and n3", func() bool {
		for _, name := range []string{volume, other} {
			o := s.object(name)
			voters := slices.DeleteFunc(o.Status.Members, func(m v1alpha1.Member) bool { return !m.Votes() })
			if require.Len(t, voters, 3, name); o.Status.Move.To != "" {
				return false
			}
		}
		return diskOf(volume, "n2") != diskOf(other, "n2") && diskOf(volume, "n3") != diskOf(other, "n3")
	})
	require.Equal(t, a, diskOf(volume, "n1"), "the pod's replica stays")
	require.Empty(t, s.eventsOf(s.name, "MoveAborted"))
	t.Log("FIGURE longest call:", s.waitForWrites(s.pod("first")))

	admin.configure("disks: [{path: /run/disks/a}, {path: /run/disks/b}]\nrebalance: \"off\"")
	move := func(node string, flags ...string) (from string) {
		s.inSync(volume, 3)
		from = diskOf(volume, node)
		to := node + map[bool]string{true: ":/run/disks/b", false: ":/run/disks/a"}[from == a]
		s.mustRemora(append([]string{"move", volume, "--from=" + node, "--to=" + to}, flags...)...)
		return from
	}
	rebuilding := func() { s.until("the new replica", func() bool { return len(s.object(volume).Status.Members) == 4 }) }
	require.NoError(t, s.setSpec(volume, `{"rebuildRate":"8Mi"}`))
	from := move("n2")
	rebuilding()
	s.kubectl("-n", "remora-system", "delete", "pod", "--force", "--field-selector=spec.nodeName=n2", "-l=app.kubernetes.io/name=remora-keeper")
	s.awaitReplicasOn(volume, allNodes...)
	s.requireSameReplicas(volume)
	require.NotEqual(t, from, diskOf(volume, "n2"))

	require.NoError(t, s.setSpec(volume, `{"rebuildRate":"1Mi"}`))
	from = move("n3")
	rebuilding()
	s.waitForWrites(run("first", "n3"))
	s.awaitReplicasOn(volume, allNodes...)
	require.Equal(t, from, diskOf(volume, "n3"), "the pod cancels the move")

	require.NoError(t, s.setSpec(volume, `{"rebuildRate":"200Mi"}`))
	s.kubectl("delete", "pod", "first")
	require.NotEqual(t, move("n3", "--wait="+waitTimeout.String()), diskOf(volume, "n3"))
	s.waitForWrites(run("first", "n3"))
	s.requireSameReplicas(volume)
	s.until("the deletion of the old replicas", func() bool { return len(s.object(volume).Status.Garbage) == 0 })
}
