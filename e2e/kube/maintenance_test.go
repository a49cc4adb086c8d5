//go:build kube

package kube

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// guardChanged is the one error after which docs/operate/operations.md says to repeat a drain. The
// API server returns it if the controller withdraws its consent during the eviction of a guard.
const guardChanged = `Operation cannot be fulfilled on Pod "remora-guard-`

// drainNode runs `kubectl drain` for all pods of a node, and repeats it once after guardChanged.
func (s *space) drainNode(node string, timeout time.Duration) error {
	args := []string{"drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=" + timeout.String()}
	_, err := s.try(args...)
	if err != nil && strings.Contains(err.Error(), guardChanged) {
		s.t.Log("repeating the drain:", err)
		_, err = s.try(args...)
	}
	return err
}

// TestDrains drains two nodes concurrently, and checks that one drain waits until the other node is
// back in service. The application has its own PodDisruptionBudget.
func TestDrains(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	s.apply(`{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: db}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}}`)
	s.until("the guards", func() bool { return len(s.readyPods("guard")) == 3 })
	both := []string{p.Spec.NodeName, otherThan(p.Spec.NodeName)[0]}
	require.Contains(t, s.mustRemora("drain-check", both[0]), "can be drained")
	drained := make(chan string, 2)
	for _, node := range both {
		go func() {
			if err := s.drainNode(node, 4*time.Minute); err != nil {
				node = err.Error()
			}
			drained <- node
		}()
	}
	first := <-drained
	require.Contains(t, both, first)
	second := both[1-slices.Index(both, first)]
	s.clusterCommand("node-kill", first)
	p = s.podAfter(p)
	require.Positive(t, s.waitForResume("db-0"))
	out, err := s.remora("drain-check", second)
	require.Error(t, err)
	require.Contains(t, out, first+" is drained")
	s.clusterCommand("node-up", first)
	s.inSync("data-db-0", 3)
	require.Contains(t, s.readyPods("guard"), second, "the second drain must wait, or two replicas would be unavailable")
	s.kubectl("uncordon", first)
	require.Equal(t, second, <-drained)
	s.kubectl("uncordon", second)
	t.Logf("FIGURE 3/3 after %v; longest call %s", s.requireSameReplicas("data-db-0"), s.waitForWrites(p))

	s.mustRemora("evacuate", first)
	defer s.mustRemora("evacuate", first, "--cancel")
	s.until("the condition that reports the pending evacuation", func() bool {
		c := apimeta.FindStatusCondition(s.object("data-db-0").Status.Conditions, v1alpha1.ConditionCopies)
		return strings.Contains(c.Message, "is waiting for a replacement node")
	})
}

func (s *space) system(args ...string) {
	s.t.Helper()
	_, err := s.k.run(s.t.Context(), "", append([]string{"-n", "remora-system"}, args...)...)
	require.NoError(s.t, err)
}

// TestKeeperRollout rolls the keepers to a new image and back under load.
func TestKeeperRollout(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	for _, image := range []string{*remoraName + "-next", *remoraName} {
		old := s.readyPods("keeper")
		s.system("set", "image", "daemonset/remora-keeper", "keeper="+image)
		for _, keeper := range old {
			s.until("the deletion of "+keeper.Name, func() bool {
				return apierrors.IsNotFound(s.k.objects.Get(t.Context(), client.ObjectKeyFromObject(keeper), &corev1.Pod{}))
			})
		}
		s.requireSameReplicas("data-db-0")
	}
	t.Log("FIGURE longest call:", s.waitForWrites(p))
}

// TestSidecarRollout lets the controller change the sidecar image of running pods, and then change
// it back.
func TestSidecarRollout(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(database(2))
	pods := []*corev1.Pod{s.ready("db-0"), s.ready("db-1")}
	defer s.system("set", "env", "deployment/remora-controller", "SIDECAR_IMAGE-")
	for i, image := range []string{*remoraName + "-next", *remoraName} {
		s.system("set", "env", "deployment/remora-controller", "SIDECAR_IMAGE="+image)
		for _, p := range pods {
			s.until("the sidecar of "+p.Name, func() bool { return restarts(s.pod(p.Name), "remora") > i })
			require.Equal(t, image, s.ready(p.Name).Spec.InitContainers[0].Image)
			t.Logf("FIGURE %s to %s: longest call %s", p.Name, image, s.waitForWrites(p))
		}
	}
	s.requireSameReplicas("data-db-1")
}

// TestManyVolumes measures the CPU, memory and API requests of idle volumes. It only asserts that
// no Volume object is written.
func TestManyVolumes(t *testing.T) {
	s := newFaultySpace(t)
	count, span := 2, 10*time.Second
	if *full {
		count, span = 20, time.Minute
	}
	names := strings.Fields("data a b c d e f g h i")
	app := shell("app", "data", "exec tools wait")
	for _, name := range names[1:] {
		app = strings.Replace(app, "volumeMounts: [", fmt.Sprintf("volumeMounts: [{name: %s, mountPath: /%[1]s}, ", name), 1)
	}
	for i := range count {
		s.apply(barePod(fmt.Sprint("p", i), annotated(names...), "", app))
		s.ready(fmt.Sprint("p", i))
	}
	s.until("all replicas", func() bool { return strings.Count(s.kubectl("get", "volumes.remora.dev"), "3/3") == count*len(names) })
	time.Sleep(10 * time.Second) // replica groups quiesce after 5 s
	versions := func() string {
		return s.kubectl("get", "volumes.remora.dev", "-o=jsonpath={.items[*].metadata.resourceVersion}")
	}
	written, requests, before := versions(), s.requestsOfRemora(), s.usage()
	time.Sleep(span)
	after := s.usage()
	t.Logf("FIGURE %d volumes: %.0f requests of service accounts a minute", count*len(names), (s.requestsOfRemora()-requests)/span.Minutes())
	for _, kind := range slices.Sorted(maps.Keys(after)) {
		u := after[kind]
		t.Logf("FIGURE %s: %d processes, together %.2f %% of a core; each %d MiB, of which %d MiB private", kind, u.processes,
			float64(u.ticks-before[kind].ticks)/span.Seconds(), u.resident/u.processes>>8, (u.resident-u.shared)/u.processes>>8)
	}
	require.Equal(t, written, versions())
}

// usage is the resource use of a set of processes. CPU time is in clock ticks, and memory is in
// pages of 4 KiB.
type usage struct{ processes, ticks, resident, shared int }

// usage returns the resource use of Remora's processes on all nodes, by subcommand.
func (s *space) usage() map[string]usage {
	all := map[string]usage{}
	for _, node := range allNodes {
		for line := range strings.Lines(s.inNode(node, `for d in /proc/[0-9]*; do
set -- $(tr '\0' ' ' <$d/cmdline); case $1 in *remora) case "$*" in *--keeper*) kind=tenants-keeper;; *) kind=$2;; esac
echo $kind $(cut -d' ' -f14,15 $d/stat) $(cut -d' ' -f2,3 $d/statm);; esac; done 2>/dev/null`)) {
			var kind string
			var user, system, resident, shared int
			if _, err := fmt.Sscan(line, &kind, &user, &system, &resident, &shared); err == nil {
				u := all[kind]
				all[kind] = usage{u.processes + 1, u.ticks + user + system, u.resident + resident, u.shared + shared}
			}
		}
	}
	return all
}

// requestsOfRemora returns the number of API requests made by service accounts outside kube-system.
// In the test cluster, only Remora uses such accounts.
func (s *space) requestsOfRemora() float64 {
	m := regexp.MustCompile(`flowcontrol_dispatched_requests_total\{flow_schema="service-accounts".*\} (\S+)`).
		FindStringSubmatch(s.kubectl("get", "--raw=/metrics"))
	require.NotNil(s.t, m)
	n, err := strconv.ParseFloat(m[1], 64)
	require.NoError(s.t, err)
	return n
}

// TestSpareNode moves a replica to a new node under load. It then starts the pod on a node without
// a replica, and finally removes the new node permanently.
func TestSpareNode(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	s.kubectl("exec", "db-0", "-c", "writer", "--", "tools", "fill", "/data", "50", "1000")
	sum := func() string { return s.kubectl("exec", "db-0", "-c", "writer", "--", "md5sum", "/data/content") }
	want, emptied := sum(), otherThan(p.Spec.NodeName)[0]
	s.clusterCommand("node-up", "n4")
	remove := sync.OnceFunc(func() {
		s.clusterCommand("node-kill", "n4")
		s.kubectl("delete", "node", "n4")
	})
	defer remove()
	bin := filepath.Join(s.k.root, "bin")
	s.until("node n4 to register", func() bool { _, err := s.try("get", "node", "n4"); return err == nil })
	s.clusterCommand("load", filepath.Join(bin, "remora-image.tar"), filepath.Join(bin, "e2e-images.tar"))

	before := s.object("data-db-0").Status.Generation
	_, err := s.remora("evacuate", emptied, "--wait", waitTimeout.String())
	decisions := s.object("data-db-0").Status.Generation - before
	s.mustRemora("evacuate", emptied, "--cancel")
	require.NoError(t, err)
	s.requireSameReplicas("data-db-0")
	t.Logf("FIGURE moving a replica to another node: %d decisions; longest call %s", decisions, s.waitForWrites(p))

	s.kubectl("patch", "statefulset", "db", "-p",
		`{"spec":{"template":{"spec":{"nodeSelector":{"kubernetes.io/hostname":"`+emptied+`"}}}}}`)
	p = s.podAfter(p)
	require.Positive(t, s.waitForResume("db-0"))
	require.Equal(t, want, sum())
	t.Logf("FIGURE on a node without a replica: mounted in %v, 3/3 after %v", s.mountTime(p),
		s.requireSameReplicas("data-db-0"))

	remove()
	s.until("the replica on n4 to be replaced", func() bool { return !volume.HasMember(new(s.object("data-db-0").Volume()), "n4") })
	s.requireSameReplicas("data-db-0")
	s.waitForWrites(p)
}
