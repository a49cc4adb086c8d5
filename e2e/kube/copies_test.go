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
	"github.com/remora-storage/remora/cluster/controller/rules"
)

// lostAfter is the controller's in these tests. The nodes of `make cluster` renew their Leases every 2 s.
const lostAfter = 8 * time.Second

var allNodes = []string{"n1", "n2", "n3"}

// newFaultySpace is for tests that harm nodes. Afterwards the cluster is whole again.
func newFaultySpace(t *testing.T) *space {
	if !here.own {
		t.Skip("harms nodes, which it does to those of this machine only")
	}
	s := newSpace(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		require.NoError(t, s.k.cluster(ctx, "api-up"))
		for _, node := range allNodes {
			require.NoError(t, errors.Join(s.k.cluster(ctx, "node-up", node), s.k.cluster(ctx, "node-mend", node)))
		}
		_, err := s.k.run(ctx, "", append([]string{"uncordon"}, allNodes...)...)
		require.NoError(t, err)
		_, err = s.k.run(ctx, "", "-n", agentNamespace, "rollout", "status", "daemonset/hands", "--timeout=240s")
		require.NoError(t, err)
	})
	s.waitForHealthyCluster()
	return s
}

// wholeCluster waits until all nodes take pods and copies, and no one of them has both controllers.
func (s *space) waitForHealthyCluster() {
	s.t.Helper()
	s.until("Remora's own pods", func() bool {
		var nodes corev1.NodeList
		tainted := func(n corev1.Node) bool { return len(n.Spec.Taints) > 0 }
		return s.k.objects.List(s.t.Context(), &nodes) == nil && !slices.ContainsFunc(nodes.Items, tainted) &&
			len(s.readyPods("node")) == 3 && len(s.readyPods("keeper")) == 3 && len(s.readyPods("controller")) == 2 && len(s.readyPods("webhook")) > 0
	})
}

// own are the ready pods of a part of Remora, by node.
func (s *space) readyPods(part string) map[string]*corev1.Pod {
	var list corev1.PodList
	_ = s.k.objects.List(s.t.Context(), &list, client.InNamespace("remora-system"),
		client.MatchingLabels{"app.kubernetes.io/name": "remora-" + part}) // none, while the API server is away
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

// inNode runs a script among a node's processes, without the API server.
func (s *space) inNode(node, script string) string {
	s.t.Helper()
	out, err := exec.Command(filepath.Join(s.k.root, "bin", "cluster"), "exec", node, "sh", "-c", script).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return string(out)
}

// remora runs `kubectl remora`.
func (s *space) remora(args ...string) (string, error) {
	return s.k.run(s.t.Context(), "", slices.Concat([]string{"remora"}, args, []string{"-n", s.name})...)
}

func (s *space) mustRemora(args ...string) string {
	s.t.Helper()
	out, err := s.remora(args...)
	require.NoError(s.t, err, out)
	return out
}

// object returns a Volume; an empty one if there is none.
func (s *space) object(name string) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{}
	_ = s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, o)
	return o
}

// inSync waits until object and nodes say that a volume has n copies in sync, and no other member.
func (s *space) inSync(name string, n int) (took time.Duration) {
	s.t.Helper()
	began := time.Now()
	s.until(fmt.Sprintf("%d copies of %s", n, name), func() bool {
		if st := s.object(name).Status; st.Copies != fmt.Sprintf("%d/%[1]d", n) || len(st.Members) != n {
			return false
		}
		out, _ := s.remora("status", name)
		return strings.Count(out, "InSync") == n
	})
	return time.Since(began).Round(100 * time.Millisecond)
}

// same wants three copies with one digest.
func (s *space) requireSameReplicas(name string) (inSyncAfter time.Duration) {
	s.t.Helper()
	inSyncAfter = s.inSync(name, 3)
	require.Contains(s.t, s.mustRemora("verify", name, "--timeout=4m"), "all copies are the same")
	return inSyncAfter
}

func (s *space) eventsOf(namespace, reason string) []corev1.Event {
	var list corev1.EventList
	require.NoError(s.t, s.k.objects.List(s.t.Context(), &list, client.InNamespace(namespace), client.MatchingFields{"reason": reason}))
	return list.Items
}

// patient keeps Kubernetes from evicting pods itself, which this cluster does after 10 s and others after 5
// minutes.
func tolerateNodeLoss(manifest string) string {
	return strings.Replace(manifest, "terminationGracePeriodSeconds",
		"tolerations: [{operator: Exists, effect: NoExecute}], terminationGracePeriodSeconds", 1)
}

func database(replicas int) string {
	return tolerateNodeLoss(statefulSet("db", replicas, writerContainer("data", "-pause", "20ms")))
}

// startDatabase returns db-0 when it writes to three copies.
func (s *space) startDatabase() *corev1.Pod {
	s.t.Helper()
	s.apply(database(1))
	p := s.ready("db-0")
	s.inSync("data-db-0", 3)
	s.waitForWrites(p)
	return p
}

// logOnNode is what a container of a pod has printed in its first life. It is read without kubelet and API
// server.
func (s *space) logOnNode(p *corev1.Pod, container string) string {
	text, _ := os.ReadFile(s.logPath(p, container)) // nothing yet
	return string(text)
}

func (s *space) logPath(p *corev1.Pod, container string) string {
	return s.nodePath(p.Spec.NodeName, "pods", fmt.Sprintf("%s_%s_%s", p.Namespace, p.Name, p.UID), container, "0.log")
}

func (s *space) nodePath(node string, names ...string) string {
	return filepath.Join(append([]string{filepath.Dir(s.k.config), "..", "nodes", node}, names...)...)
}

// progress is the writer's last word in a log: how many records were acknowledged, and its longest call.
func progress(log string) (records int, longest string) {
	for _, m := range regexp.MustCompile(`at (\d+), longest (\S+)`).FindAllStringSubmatch(log, -1) {
		records, _ = strconv.Atoi(m[1])
		longest = m[2]
	}
	return records, longest
}

// writes waits until a pod's writer gets on, without ever having seen an error.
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

// podAfter waits for the pod that comes after one.
func (s *space) podAfter(old *corev1.Pod) *corev1.Pod {
	s.t.Helper()
	var p *corev1.Pod
	// Running, not Ready: in its first 30 s a kubelet puts the sidecar's probe off by up to as long.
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

// TestAPIWrites: what a volume costs the API server. status.generation counts decisions; metadata.generation
// also what the controller writes for people.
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

// TestScaleCopies: the pods of a StatefulSet come and go, and the copies of a volume in use.
func TestScaleReplicas(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(database(3))
	for _, n := range []int{3, 5, 1, 0, 3} {
		s.kubectl("scale", "statefulset/db", fmt.Sprint("--replicas=", n))
		s.until("the others' end", func() bool { return s.pod(fmt.Sprint("db-", n)) == nil })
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
	s.until("the garbage's end", func() bool { return len(s.object("data-db-0").Status.Garbage) == 0 })
	for _, m := range left {
		require.NoDirExists(t, s.nodePath(m.Node, "remora", s.name, m.Disk))
	}
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":3}`))
	t.Logf("FIGURE one copy to three: 3/3 after %v; longest call %s", s.requireSameReplicas("data-db-0"), s.waitForWrites(p))
}

// TestMoreCopies: a volume that was made with one copy gets three while it is in use; what cannot be is
// refused, or said.
func TestMoreCopies(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(oneReplica(database(1)))
	p := s.ready("db-0")
	s.inSync("data-db-0", 1)
	require.ErrorContains(t, s.setSpec("data-db-0", `{"replicas":2}`), "allowed are 1, 3 and 5")
	require.ErrorContains(t, s.setSpec("data-db-0", `{"size":1}`), "cannot shrink")
	require.ErrorContains(t, s.setSpec("data-db-0", `{"keepFor":"7d"}`), "168h")
	require.ErrorContains(t, s.setSpec("data-db-0", `{},"status":{"ownerPod":"x"}`), "follows its log")
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":5}`))
	s.until("as many copies as nodes", func() bool { return s.object("data-db-0").Status.Copies == "3/5" })
	require.Contains(t, s.mustRemora("status"), "3 of 5 copies")
	require.NoError(t, s.setSpec("data-db-0", `{"replicas":3}`))
	s.requireSameReplicas("data-db-0")
	t.Log("FIGURE longest call:", s.waitForWrites(p))
}

// oneCopy gives a manifest's volume the class that has one.
func oneReplica(manifest string) string { return withClass(manifest, "default") }

func withClass(manifest, class string) string {
	return strings.Replace(manifest, "data.remora.dev/size", "data.remora.dev/class: "+class+", data.remora.dev/size", 1)
}

// TestSharedDirectory: a pod goes on without two of its three volumes, of which one is deleted. Neither keeps a
// journal from getting shorter, and both come back.
func TestSharedDirectory(t *testing.T) {
	s := newFaultySpace(t)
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
		segments, err := filepath.Glob(s.nodePath(m.Node, "remora", s.name, m.Disk, "journal", "*.seg"))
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
