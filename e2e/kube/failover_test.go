//go:build kube

package kube

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestNodeLost powers off a pod's node. The replacement pod must find all acknowledged writes in an
// existing replica, without a rebuild.
func TestNodeLost(t *testing.T) {
	contents := [][2]string{{"10", "0"}}
	if *full {
		contents = append(contents, [2]string{"2048", "0"}, [2]string{"0", "1000000"})
	}
	for _, content := range contents {
		t.Run(content[0]+"MiB-"+content[1], func(t *testing.T) {
			s := newFaultySpace(t)
			p := s.startDatabase()
			s.kubectl("exec", "db-0", "-c", "writer", "--", "tools", "fill", "/data", content[0], content[1])
			var mounts []time.Duration
			for range *rounds {
				before, lost := s.object("data-db-0").Status, p.Spec.NodeName
				s.clusterCommand("node-kill", lost)
				acknowledged, _ := progress(s.logOnNode(p, "writer"))
				p = s.podAfter(p)
				require.GreaterOrEqual(t, s.waitForResume("db-0"), acknowledged)
				mounts = append(mounts, s.mountTime(p))
				after := s.object("data-db-0").Status
				require.Equal(t, before.Members, after.Members, "a failover must not change the members")
				require.Equal(t, before.Generation+1, after.Generation, "a failover must take one state transition")
				s.clusterCommand("node-up", lost)
				s.waitForHealthyCluster()
				s.inSync("data-db-0", 3)
			}
			s.requireSameReplicas("data-db-0")
			require.Len(t, s.eventsOf(s.name, "PodFailedOver"), *rounds)
			t.Log("FIGURE start of the sidecar's container to mounted:", quantiles(mounts))
		})
	}
}

// mountTime returns the time from the creation of the sidecar's log file to the log line that
// reports all volumes as served.
func (s *space) mountTime(p *corev1.Pod) time.Duration {
	var st unix.Statx_t
	require.NoError(s.t, unix.Statx(unix.AT_FDCWD, s.logPath(p, "remora"), 0, unix.STATX_BTIME, &st))
	line := regexp.MustCompile(`(?m)^(\S+) .*all volumes are served`).FindStringSubmatch(s.logOnNode(p, "remora"))
	require.NotNil(s.t, line, "the first sidecar has not served")
	served, err := time.Parse(time.RFC3339Nano, line[1])
	require.NoError(s.t, err)
	return served.Sub(time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)))
}

// TestPostgresNodeLost powers off PostgreSQL's node under pgbench. A client outside the cluster
// records every acknowledged commit, and all of those commits must survive the failover.
func TestPostgresNodeLost(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(tolerateNodeLoss(statefulSet("pg", 1, postgresServer())))
	p := s.ready("pg-0")
	s.initPostgres(p)
	times, acknowledged := map[bool][]time.Duration{}, 0
	for range *rounds {
		s.inSync("data-pg-0", 3)
		lost, led := p.Spec.NodeName, s.leaderNode() == p.Spec.NodeName
		numbers, cut := s.killNodeUnderLoad(p)
		p = s.podAfter(p)
		s.until("a commit on the new node", func() bool { return s.commits(p) })
		times[led], acknowledged = append(times[led], time.Since(cut)), acknowledged+len(numbers)
		t.Logf("%s to %s in %v; the lost node ran the leading controller: %v", lost, p.Spec.NodeName,
			time.Since(cut).Round(time.Millisecond), led)
		s.clusterCommand("node-up", lost)
		s.requireCommits(p, numbers)
		s.waitForHealthyCluster()
	}
	s.requireSameReplicas("data-pg-0")
	t.Logf("FIGURE %d commits acknowledged, none lost; power cut to first commit: %s; on the leading controller's node: %s",
		acknowledged, quantiles(times[false]), quantiles(times[true]))
}

// leaderNode returns the node of the controller that holds the leader Lease.
func (s *space) leaderNode() string {
	var lease coordinationv1.Lease
	require.NoError(s.t, s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: "remora-system", Name: "remora-controller"}, &lease))
	for node, p := range s.readyPods("controller") {
		if p.Name == *lease.Spec.HolderIdentity {
			return node
		}
	}
	return ""
}

// TestPartitionedOwner lets a pod keep writing on a partitioned node, which rejoins the cluster
// after the failover.
func TestPartitionedOwner(t *testing.T) { testOldOwner(t, "node-cut") }

// TestFrozenOwner is like TestPartitionedOwner, but freezes the node, so that the old owner resumes
// unaware of the failover.
func TestFrozenOwner(t *testing.T) { testOldOwner(t, "node-freeze") }

// testOldOwner checks that the old owner is fenced after a failover. Each pod appends lines with
// its own ID to one file, and ignores both errors and SIGTERM. All acknowledged lines of the old
// pod must precede the first line of the new pod.
func testOldOwner(t *testing.T, fault string) {
	s := newFaultySpace(t)
	s.apply(tolerateNodeLoss(statefulSet("db", 1, shell("app", "data", `me=$(cat /proc/sys/kernel/random/uuid); i=0
while :; do i=$((i+1)); echo $me-$i >>/data/lines && sync /data/lines && echo told $me-$i || echo failed; sleep 0.1; done`))))
	p := s.ready("db-0")
	for range *rounds {
		s.inSync("data-db-0", 3)
		old := p
		log, err := os.Open(s.logPath(old, "app")) // open the log now, because it is deleted with the pod
		require.NoError(t, err)
		defer log.Close()
		s.clusterCommand(fault, old.Spec.NodeName)
		p = s.podAfter(old)
		s.until("the new owner's write", func() bool { return strings.Contains(s.logOnNode(p, "app"), "told") })
		// Keep the kubelet frozen, or it may kill the old pod before that pod attempts a write.
		s.clusterCommand("node-freeze", old.Spec.NodeName, "kubelet")
		s.clusterCommand("node-resume", old.Spec.NodeName, "kubelet")
		var output bytes.Buffer
		s.until("an error in the old pod", func() bool {
			_, err := output.ReadFrom(log)
			return err == nil && strings.Contains(output.String(), "failed")
		})
		s.clusterCommand("node-resume", old.Spec.NodeName)
		s.waitForHealthyCluster()
		_, err = output.ReadFrom(log)
		require.NoError(t, err)
		lines := strings.Fields(s.kubectl("exec", "db-0", "-c", "app", "--", "cat", "/data/lines"))
		acknowledged := regexp.MustCompile(`told ((\S+)-\d+)`)
		successor := acknowledged.FindStringSubmatch(s.logOnNode(p, "app"))
		takeover := slices.Index(lines, successor[1])
		require.Positive(t, takeover)
		for _, m := range acknowledged.FindAllStringSubmatch(output.String(), -1) {
			require.Contains(t, lines[:takeover], m[1], "an acknowledged write of the old pod is missing")
		}
		for i, line := range lines[takeover:] {
			require.Equal(t, fmt.Sprint(successor[2], "-", i+1), line, "the old pod must not write after the takeover")
		}
	}
	s.requireSameReplicas("data-db-0")
	require.NotEmpty(t, s.eventsOf(s.name, "VolumeFenced"))
}

// TestStalledKubelets freezes kubelets while pods keep running, and checks that no failover
// happens. With one frozen kubelet, the keepers still see the owner. With all kubelets frozen, the
// controller suspends failover.
func TestStalledKubelets(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	before := len(s.eventsOf("remora-system", "FailoverSuspended"))
	s.clusterCommand("node-freeze", p.Spec.NodeName, "kubelet")
	time.Sleep(*outage)
	for _, node := range allNodes {
		s.clusterCommand("node-freeze", node, "kubelet")
	}
	time.Sleep(2 * lostAfter)
	s.waitForWrites(p)
	require.Equal(t, p.UID, s.pod("db-0").UID)
	require.Empty(t, s.eventsOf(s.name, "PodFailedOver"))
	require.Len(t, s.eventsOf("remora-system", "FailoverSuspended"), before+1)
}

// TestDiskLost recreates a node as a new Node object, first with its disk and then with an empty
// disk. Finally, two nodes lose their disks at once.
func TestDiskLost(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	others, before := otherThan(p.Spec.NodeName), s.object("data-db-0").Status
	reboot := func(wipe bool, nodes ...string) {
		for _, node := range nodes {
			s.clusterCommand("node-kill", node)
			s.kubectl("delete", "node", node)
			if wipe {
				require.NoError(t, os.RemoveAll(s.dataPath(node)))
			}
		}
		for _, node := range nodes {
			s.clusterCommand("node-up", node)
		}
	}
	reboot(false, others[0])
	s.requireSameReplicas("data-db-0")
	require.Equal(t, before.Members, s.object("data-db-0").Status.Members)

	reboot(true, others[0])
	s.until("the CopyLost event", func() bool { return len(s.eventsOf(s.name, "CopyLost")) > 0 })
	s.requireSameReplicas("data-db-0")
	t.Logf("FIGURE a new replica: %d decisions; longest call %s", s.object("data-db-0").Status.Generation-before.Generation,
		s.waitForWrites(p))
	_, err := s.remora("accept-loss", "data-db-0", "--accept-data-loss")
	require.ErrorContains(t, err, "no loss to accept")
	// The controller rejects accept-loss if the Volume changes meanwhile, as it does when garbage is deleted.
	s.until("the lost replica to be forgotten", func() bool { return len(s.object("data-db-0").Status.Garbage) == 0 })

	reboot(true, others...)
	s.until("the doctor's advice", func() bool {
		out, _ := s.remora("doctor")
		return strings.Contains(out, "recover-from-a-lost-quorum")
	})
	s.mustRemora("accept-loss", "data-db-0", "--accept-data-loss")
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}

// TestWitness uses a volume with two data replicas and a witness. The pod first loses its node, and
// is later forced onto the witness's node.
func TestWitness(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(withClass(database(1), "witnessed"))
	p := s.ready("db-0")
	whole := func() {
		s.until("two replicas and the witness", func() bool {
			out := s.mustRemora("status")
			return strings.Count(out, "InSync") == 3 && len(s.object("data-db-0").Status.Members) == 3 && !strings.Contains(out, "leaving")
		})
		s.waitForWrites(p)
	}
	whole()
	lost := p.Spec.NodeName
	s.clusterCommand("node-kill", lost)
	p = s.podAfter(p)
	require.Positive(t, s.waitForResume("db-0"))
	s.clusterCommand("node-up", lost)
	whole()
	s.kubectl(append([]string{"cordon"}, otherThan(s.object("data-db-0").Status.Witness)...)...)
	s.kubectl("delete", "pod", "db-0")
	p = s.podAfter(p)
	require.Positive(t, s.waitForResume("db-0"))
	whole()
	s.mustRemora("verify", "data-db-0")
}
