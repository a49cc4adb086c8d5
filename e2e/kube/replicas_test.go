//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// lostAfter is the controller's --lost-after in these tests. The nodes of `make cluster` renew
// their Leases every 2 s.
const lostAfter = 8 * time.Second

var allNodes = []string{"n1", "n2", "n3"}

// newLocalSpace is like newSpace, for tests that need the three nodes of `make cluster`, or their
// files.
func newLocalSpace(t *testing.T) *space {
	if !here.own {
		t.Skip("needs the nodes of `make cluster`")
	}
	s := newSpace(t)
	s.waitForHealthyCluster()
	return s
}

// newFaultySpace is like newSpace, for tests that inject node faults.
func newFaultySpace(t *testing.T) *space {
	s := newLocalSpace(t)
	s.restoreNodesAfterTest()
	return s
}

// restoreNodesAfterTest restores all nodes and the API server when the test ends.
func (s *space) restoreNodesAfterTest() {
	t := s.t
	require.NoError(t, exclusive("a node fault"))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		require.NoError(t, s.k.cluster(ctx, "api-up"))
		for _, node := range allNodes {
			require.NoError(t, errors.Join(s.k.cluster(ctx, "node-up", node), s.k.cluster(ctx, "node-resume", node)))
			_, err := s.k.run(ctx, "", "wait", "--for=create", "node/"+node, "--timeout=120s") // if the test has deleted it
			require.NoError(t, err)
		}
		_, err := s.k.run(ctx, "", append([]string{"uncordon"}, allNodes...)...)
		require.NoError(t, err)
		_, err = s.k.run(ctx, "", "-n", agentNamespace, "rollout", "status", "daemonset/hands", "--timeout=240s")
		require.NoError(t, err)
	})
}

// waitForHealthyCluster waits until no node is tainted, all of Remora's pods are ready, and the two
// controllers run on different nodes.
func (s *space) waitForHealthyCluster() {
	s.t.Helper()
	s.until("Remora's own pods", func() bool {
		var nodes corev1.NodeList
		tainted := func(n corev1.Node) bool { return len(n.Spec.Taints) > 0 }
		return s.k.objects.List(s.t.Context(), &nodes) == nil && !slices.ContainsFunc(nodes.Items, tainted) &&
			len(s.readyPods("node")) == 3 && len(s.readyPods("keeper")) == 3 && len(s.readyPods("controller")) == 2 && len(s.readyPods("webhook")) > 0
	})
}

// readyPods returns the ready pods of a Remora component, by node.
func (s *space) readyPods(part string) map[string]*corev1.Pod {
	var list corev1.PodList
	_ = s.k.objects.List(s.t.Context(), &list, client.InNamespace("remora-system"),
		// the list stays empty during an API server outage
		client.MatchingLabels{"app.kubernetes.io/name": "remora-" + part})
	pods := map[string]*corev1.Pod{}
	for _, p := range list.Items {
		if rules.Ready(&p) {
			pods[p.Spec.NodeName] = &p
		}
	}
	return pods
}

func (s *space) clusterCommand(args ...string) {
	s.t.Helper()
	require.NoError(s.t, s.k.cluster(s.t.Context(), args...))
}

// inNode runs a shell script in a node's namespaces, without using the API server.
func (s *space) inNode(node, script string) string {
	s.t.Helper()
	require.NoError(s.t, exclusive("a script on "+node))
	return s.nodeShell(node, script)
}

// nodeShell is like inNode, for a script that affects only the test's own pods.
func (s *space) nodeShell(node, script string) string {
	s.t.Helper()
	out, err := exec.Command(filepath.Join(s.k.root, "bin", "cluster"), "exec", node, "sh", "-c", script).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return string(out)
}

// remora runs the plugin that `kubectl remora` would start.
func (s *space) remora(args ...string) (string, error) {
	args = slices.Concat(args, []string{"-n", s.name})
	if err := checkKubectl(args); err != nil {
		return "", err
	}
	return s.k.runProgram(s.t.Context(), filepath.Join(s.k.root, "bin", "kubectl-remora"), "", args...)
}

func (s *space) mustRemora(args ...string) string {
	s.t.Helper()
	out, err := s.remora(args...)
	require.NoError(s.t, err, out)
	return out
}

// object returns the named Volume, or an empty object if the Volume cannot be read.
func (s *space) object(name string) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{}
	_ = s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, o)
	return o
}

// inSync waits until both the Volume object and the nodes report exactly n members, all in sync. It
// returns the time waited.
func (s *space) inSync(name string, n int) (took time.Duration) {
	s.t.Helper()
	began := time.Now()
	s.until(fmt.Sprintf("%d in-sync replicas of %s", n, name), func() bool {
		if st := s.object(name).Status; st.Copies != fmt.Sprintf("%d/%[1]d", n) || len(st.Members) != n {
			return false
		}
		out, _ := s.remora("status", name)
		return strings.Count(out, "InSync") == n
	})
	return time.Since(began).Round(100 * time.Millisecond)
}

// requireSameReplicas waits for three in-sync replicas and checks that their digests match.
func (s *space) requireSameReplicas(name string) (inSyncAfter time.Duration) {
	s.t.Helper()
	inSyncAfter = s.inSync(name, 3)
	require.Contains(s.t, s.mustRemora("verify", name, "--timeout=4m"), "all replicas are the same")
	return inSyncAfter
}

func (s *space) eventsOf(namespace, reason string) []corev1.Event {
	var list corev1.EventList
	require.NoError(s.t, s.k.objects.List(s.t.Context(), &list, client.InNamespace(namespace), client.MatchingFields{"reason": reason}))
	return list.Items
}

// tolerateNodeLoss adds a toleration that stops Kubernetes from evicting the pods of a failed node.
// The test cluster would evict them after 10 s, and other clusters after 5 minutes.
func tolerateNodeLoss(manifest string) string {
	return strings.Replace(manifest, "terminationGracePeriodSeconds",
		"tolerations: [{operator: Exists, effect: NoExecute}], terminationGracePeriodSeconds", 1)
}

func database(replicas int) string {
	return tolerateNodeLoss(statefulSet("db", replicas, writerContainer("data", "-pause", "20ms")))
}

// startDatabase starts the pod db-0 and returns it once it is writing to three in-sync replicas.
func (s *space) startDatabase() *corev1.Pod {
	s.t.Helper()
	s.apply(database(1))
	p := s.ready("db-0")
	s.inSync("data-db-0", 3)
	s.waitForWrites(p)
	return p
}

// logOnNode returns the log of a container's first run. It reads the node's log file directly, so
// it needs neither the kubelet nor the API server.
func (s *space) logOnNode(p *corev1.Pod, container string) string {
	text, _ := os.ReadFile(s.logPath(p, container)) // the file may not exist yet
	return string(text)
}

// latestLogOnNode is logOnNode for a container that may have restarted.
func (s *space) latestLogOnNode(p *corev1.Pod, container string) string {
	path := filepath.Join(filepath.Dir(s.logPath(p, container)), fmt.Sprint(restarts(p, container), ".log"))
	text, _ := os.ReadFile(path) // the file may not exist yet
	return string(text)
}

func (s *space) logPath(p *corev1.Pod, container string) string {
	return s.nodePath(p.Spec.NodeName, "pods", fmt.Sprintf("%s_%s_%s", p.Namespace, p.Name, p.UID), container, "0.log")
}

func (s *space) nodePath(node string, names ...string) string {
	return filepath.Join(append([]string{filepath.Dir(s.k.config), "..", "nodes", node}, names...)...)
}

// dataPath returns the path on this machine of a file in a node's /var/lib/remora.
func (s *space) dataPath(node string, names ...string) string {
	return filepath.Join(append([]string{s.nodePath(node, "disk", "remora")}, names...)...)
}

// progress parses the last progress line in a writer's log. It returns the number of acknowledged
// records and the highest latency.
func progress(log string) (records int, longest string) {
	for _, m := range regexp.MustCompile(`at (\d+), longest (\S+)`).FindAllStringSubmatch(log, -1) {
		records, _ = strconv.Atoi(m[1])
		longest = m[2]
	}
	return records, longest
}

// waitForWrites waits until a pod's writer makes progress, and fails the test if the writer has
// ever logged an error. It returns the writer's highest latency.
func (s *space) waitForWrites(p *corev1.Pod) (longest string) {
	s.t.Helper()
	before, _ := progress(s.logOnNode(p, "writer"))
	s.until("the writer of "+p.Name, func() bool {
		log, now := s.logOnNode(p, "writer"), 0
		require.NotContains(s.t, log, "FAILED")
		now, longest = progress(log)
		return now > before
	})
	return longest
}

// podAfter waits until the pod that replaces old is running, and returns the new pod.
func (s *space) podAfter(old *corev1.Pod) *corev1.Pod {
	s.t.Helper()
	var p *corev1.Pod
	// Wait for Running rather than Ready. In its first 30 s, a kubelet can delay the sidecar's
	// readiness probe by up to 30 s.
	s.until("the pod after "+old.Name, func() bool {
		p = s.pod(old.Name)
		return p != nil && p.UID != old.UID && p.Status.Phase == corev1.PodRunning && p.Status.PodIP != ""
	})
	return p
}

func quantiles(times []time.Duration) string {
	if len(times) == 0 {
		return "none"
	}
	slices.Sort(times)
	return fmt.Sprintf("p50 %v, longest %v (of %d)",
		times[len(times)/2].Round(time.Millisecond), times[len(times)-1].Round(time.Millisecond), len(times))
}

func otherThan(nodes ...string) []string {
	return slices.DeleteFunc(slices.Clone(allNodes), func(n string) bool { return slices.Contains(nodes, n) })
}

func (s *space) setSpec(volume, spec string) error {
	_, err := s.try("patch", "volumes.remora.dev", volume, "--type=merge", "-p", `{"spec":`+spec+`}`)
	return err
}

// TestAPIWrites measures how often a Volume object is written. status.generation counts state
// transitions ("decisions"). metadata.generation also counts the controller's updates of
// informational fields.
func TestAPIWrites(t *testing.T) {
	s := newFaultySpace(t)
	before := s.object("data-db-0")
	costs := func(what string, decisions uint64) {
		t.Helper()
		s.waitForWrites(s.ready("db-0"))
		s.inSync("data-db-0", 3)
		now := s.object("data-db-0")
		t.Logf("FIGURE %s: %d decisions, %d writes in all", what, now.Status.Generation-before.Status.Generation, now.Generation-before.Generation)
		require.LessOrEqual(t, now.Status.Generation-before.Status.Generation, decisions, what)
		before = now
	}
	p := s.startDatabase()
	costs("new volume", 6)
	s.kubectl("delete", "pod", "db-0")
	p = s.podAfter(p)
	costs("pod restarted", 1)
	s.restartSidecar("db-0")
	costs("sidecar killed", 0)
	s.kill(s.readyPods("keeper")[otherThan(p.Spec.NodeName)[0]], "keeper")
	costs("keeper killed", 0)
}

// TestScaleReplicas scales the pods of a StatefulSet up and down, and then the replicas of a volume
// that is in use.
func TestScaleReplicas(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(database(3))
	for _, n := range []int{3, 5, 1, 0, 3} {
		s.kubectl("scale", "statefulset/db", fmt.Sprint("--replicas=", n))
		s.until("the surplus pods to be deleted", func() bool { return s.pod(fmt.Sprint("db-", n)) == nil })
		for i := range n {
			s.waitForWrites(s.ready(fmt.Sprint("db-", i)))
		}
		t.Logf("FIGURE scaled to %d: 3/3 after %v", n, s.inSync("data-db-2", 3))
	}
	p := s.ready("db-0")
	s.kubectl("rollout", "restart", "statefulset/db")
	p = s.podAfter(p)
	require.Positive(t, s.waitForResume("db-0"))
	for i := range 5 {
		s.requireSameReplicas(fmt.Sprint("data-db-", i))
	}

	s.kubectl("scale", "statefulset/db", "--replicas=1")
	left := slices.DeleteFunc(s.object("data-db-0").Status.Members, func(m v1alpha1.Member) bool { return m.Node == p.Spec.NodeName })
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":1}`))
	s.inSync("data-db-0", 1)
	s.until("the removed replicas to be deleted", func() bool { return len(s.object("data-db-0").Status.Garbage) == 0 })
	for _, m := range left {
		require.NoDirExists(t, s.dataPath(m.Node, s.name, m.Disk))
	}
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":3}`))
	t.Logf("FIGURE one replica to three: 3/3 after %v; longest call %s", s.requireSameReplicas("data-db-0"), s.waitForWrites(p))
}

// TestMoreCopies scales a volume from one replica to three while it is in use. Invalid changes must
// be rejected, and a replica count that the cluster cannot satisfy must appear in the status.
func TestMoreCopies(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(oneReplica(database(1)))
	p := s.ready("db-0")
	s.inSync("data-db-0", 1)
	require.ErrorContains(t, s.setSpec("data-db-0", `{"replicas":2}`), "allowed are 1, 3 and 5")
	require.ErrorContains(t, s.setSpec("data-db-0", `{"size":1}`), "cannot shrink")
	require.ErrorContains(t, s.setSpec("data-db-0", `{"keepFor":"7d"}`), "168h")
	require.ErrorContains(t, s.setSpec("data-db-0", `{},"status":{"ownerPod":"x"}`),
		"the status of a Volume is managed by Remora")
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":5}`))
	s.until("one replica on each node", func() bool { return s.object("data-db-0").Status.Copies == "3/5" })
	require.Contains(t, s.mustRemora("status"), "3 of 5 replicas")
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":3}`))
	s.requireSameReplicas("data-db-0")
	t.Log("FIGURE longest call:", s.waitForWrites(p))
}

// singleClass is a VolumeClass with one replica, which newSpace creates.
const singleClass = "e2e-single"

// oneReplica gives a manifest's volume one replica.
func oneReplica(manifest string) string { return withClass(manifest, singleClass) }

func withClass(manifest, class string) string {
	return strings.Replace(manifest, "data.remora.dev/size", "data.remora.dev/class: "+class+", data.remora.dev/size", 1)
}

// TestSharedDirectory restarts a pod without two of its three volumes, one of which is deleted. The
// unused volumes must not prevent truncation of the shared journal, and both must be usable again
// later.
func TestSharedDirectory(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	all := barePod("p", annotated("data", "kept", "deleted"), "", shell("app", "data", "exec tools wait"),
		shell("a", "kept", "cat /data/f; echo kept >/data/f; exec tools wait"),
		shell("b", "deleted", "cat /data/f; echo deleted >/data/f; exec tools wait"))
	s.apply(all)
	s.ready("p")
	s.inSync("deleted-p", 3)
	s.kubectl("delete", "pod/p", "volumes.remora.dev/deleted-p")
	s.apply(barePod("p", annotated("data"), "", shell("app", "data", "exec tools wait")))
	s.ready("p")
	for _, m := range s.object("data-p").Status.Members {
		segments, err := filepath.Glob(s.dataPath(m.Node, s.name, m.Disk, "journal", "*.seg"))
		require.NoError(t, err)
		s.until("a shorter journal on "+m.Node, func() bool {
			s.kubectl("exec", "p", "-c", "app", "--", "dd", "if=/dev/urandom", "of=/data/f", "bs=64k", "count=512", "oflag=direct", "conv=notrunc,fsync")
			_, err := os.Stat(segments[0])
			return err != nil
		})
	}
	s.requireSameReplicas("kept-p")
	s.kubectl("delete", "pod", "p")
	s.mustRemora("undelete", "deleted-p")
	s.apply(all)
	p := s.ready("p")
	s.requireSameReplicas("deleted-p")
	require.Contains(t, s.logOnNode(p, "a"), "F kept")
	require.Contains(t, s.logOnNode(p, "b"), "F deleted")
}
