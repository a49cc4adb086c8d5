//go:build kube

package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestDrain drains the node that holds a volume's only replica while a pod writes. The replacement
// pod must stay pending, with an event, and must start once the node is uncordoned.
func TestDrain(t *testing.T) {
	s := newSpace(t)
	s.apply(oneReplica(statefulSet("db", 1, writerContainer("data"))))
	p := s.ready("db-0")
	s.waitForResume("db-0")
	s.drain(p.Spec.NodeName, "app=db")
	s.waitForEventOn("db-0", "FailedScheduling")
	waits := s.pod("db-0")
	require.NotEqual(t, p.UID, waits.UID)
	require.Empty(t, waits.Spec.NodeName, "there is no data on the other nodes")
	s.awaitDoctor("its only replica is on the cordoned node " + p.Spec.NodeName)
	s.uncordon(p.Spec.NodeName)
	require.Equal(t, p.Spec.NodeName, s.ready("db-0").Spec.NodeName)
	require.Positive(t, s.waitForResume("db-0"))
}

// drain runs `kubectl drain` for the pods on a node that match label. The node is uncordoned when
// the test ends.
func (s *space) drain(node, label string) {
	s.t.Helper()
	s.t.Cleanup(func() { s.uncordon(node) })
	_, err := s.k.run(s.t.Context(), "", "drain", node, "--ignore-daemonsets", "--pod-selector="+label, "--timeout=240s")
	require.NoError(s.t, err)
}

func (s *space) uncordon(node string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	_, err := s.k.run(ctx, "", "uncordon", node)
	require.NoError(s.t, err)
}

// TestRollout restarts a StatefulSet, scales it to zero and back, and force-deletes a pod, so that
// the successor starts while the old pod still writes. Each new pod must find all synced records.
func TestRollout(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(statefulSet("db", 2, writerContainer("data")))
	names := []string{"db-0", "db-1"}
	uids := map[string]string{}
	others := func(pods ...string) { // waits until each pod has a new UID
		t.Helper()
		for _, name := range pods {
			s.until("another "+name, func() bool { p := s.pod(name); return p != nil && string(p.UID) != uids[name] })
			uids[name] = string(s.ready(name).UID)
		}
	}
	others(names...)
	for _, name := range names {
		require.Zero(t, s.waitForResume(name))
	}
	s.kubectl("rollout", "restart", "statefulset/db")
	s.kubectl("rollout", "status", "statefulset/db", "--timeout=240s")
	others(names...)
	for _, name := range names {
		require.Positive(t, s.waitForResume(name), name)
	}
	s.kubectl("scale", "statefulset/db", "--replicas=0")
	s.kubectl("wait", "--for=delete", "pod/db-0", "pod/db-1", "--timeout=240s")
	require.Empty(t, s.k.mounts(t.Context(), []string{uids["db-0"], uids["db-1"]}))
	s.kubectl("scale", "statefulset/db", "--replicas=2")
	others(names...)
	for _, name := range names {
		require.Positive(t, s.waitForResume(name), name)
	}
	s.kubectl("delete", "pod", "db-0", "--force", "--grace-period=0")
	others("db-0")
	require.Positive(t, s.waitForResume("db-0"))
	require.Zero(t, restarts(s.ready("db-1"), "writer"))
}

// TestScale checks that a Deployment gets the strategy Recreate, and is rejected if it asks for rolling
// updates that give a volume two owners. When scaled to two, each pod must get its own volume. A new pod must reuse the
// volume of a removed pod.
func TestScale(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	web := `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 1,%s selector: {matchLabels: {app: web}}, template: ` +
		podTemplate("{app: web}", writerContainer("data")) + `}}`
	require.ErrorContains(t, s.tryApply(fmt.Sprintf(web, " strategy: {rollingUpdate: {maxSurge: 1}},")), "Recreate")
	for range 2 { // as a GitOps tool would
		s.apply(fmt.Sprintf(web, ""))
		require.Equal(t, "Recreate 1", s.kubectl("get", "deployment/web", "-o", "jsonpath={.spec.strategy.type} {.metadata.generation}"))
	}
	first := s.podOf("app=web")
	s.ready(first)
	s.kubectl("scale", "deployment/web", "--replicas=2")
	second := s.podOf("app=web", first)
	s.ready(second)
	require.Zero(t, s.waitForResume(second), "the second pod must get its own volume")
	owners := func() []string {
		all := strings.Fields(s.kubectl("get", "volumes.remora.dev", "-o", "jsonpath={.items[*].status.ownerPod}"))
		slices.Sort(all)
		return all
	}
	want := []string{first, second}
	slices.Sort(want)
	require.Equal(t, want, owners())
	s.kubectl("scale", "deployment/web", "--replicas=1")
	var stays string
	s.until("one pod", func() bool {
		stays = s.kubectl("get", "pods", "-l", "app=web", "-o", "jsonpath={.items[*].metadata.name}")
		return len(strings.Fields(stays)) == 1
	})
	s.kubectl("scale", "deployment/web", "--replicas=2")
	third := s.podOf("app=web", stays)
	s.ready(third)
	require.Positive(t, s.waitForResume(third), "the new pod must reuse the removed pod's volume")
	want = []string{stays, third}
	slices.Sort(want)
	require.Equal(t, want, owners())
	require.Zero(t, restarts(s.ready(stays), "writer"))
}

// TestDaemonSet checks that each pod of a DaemonSet gets a volume for its node, which the next pod
// on that node reuses.
func TestDaemonSet(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(`{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: log}, spec: {selector: {matchLabels: {app: log}}, template: ` +
		podTemplate("{app: log}", writerContainer("data")) + `}}`)
	nodes := strings.Fields(s.kubectl("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"))
	pods := func() (all []corev1.Pod) {
		t.Helper()
		s.until("a ready pod on every node", func() bool {
			var list corev1.PodList
			require.NoError(t, json.Unmarshal([]byte(s.kubectl("get", "pods", "-l", "app=log", "-o", "json")), &list))
			all = slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil || !condition(&p, corev1.PodReady) })
			return len(all) == len(nodes)
		})
		return all
	}
	before := pods()
	for _, p := range before {
		require.Zero(t, s.waitForResume(p.Name))
		require.Equal(t, p.Name, s.kubectl("get", "volumes.remora.dev", "data-log-"+p.Spec.NodeName, "-o", "jsonpath={.status.ownerPod}"))
	}
	s.kubectl("delete", "pods", "-l", "app=log", "--timeout=240s")
	for _, p := range pods() {
		require.Positive(t, s.waitForResume(p.Name), p.Spec.NodeName)
	}
}

// TestPodOnWrongNode pins a pod to a node that does not have its data. The pod must wait with an
// event, must never start with an empty volume, and must be deletable. An unpinned pod must be
// scheduled to the node with the data. The test also covers the engine "local", which has no
// sidecar.
func TestPodOnWrongNode(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.class("e2e-local", "{engine: local}")
	nodes := strings.Fields(s.kubectl("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"))
	if len(nodes) < 2 {
		t.Skip("needs two nodes")
	}
	for name, class := range map[string]string{"replicated": singleClass, "local": "e2e-local"} {
		pod := func(more string) string {
			return strings.Replace(barePod(name, oneReplica(annotated("data")), more, writerContainer("data")), "size: 8Gi", "size: 8Gi, data.remora.dev/class: "+class, 1)
		}
		s.apply(pod(""))
		p := s.ready(name)
		require.Equal(t, class == singleClass, len(p.Spec.InitContainers) == 1,
			"the pod must have a sidecar unless the engine is local")
		require.Zero(t, s.waitForResume(name))
		s.kubectl("delete", "pod", name, "--timeout=240s")

		other := nodes[(slices.Index(nodes, p.Spec.NodeName)+1)%len(nodes)]
		s.apply(pod("nodeName: " + other + ","))
		s.waitForEventOn(name, "VolumeElsewhere")
		q := s.pod(name)
		require.Equal(t, other, q.Spec.NodeName)
		require.Equal(t, corev1.PodPending, q.Status.Phase)
		require.Empty(t, containerID(q, "writer"))
		s.kubectl("delete", "pod", name, "--timeout=240s")

		s.apply(pod(""))
		require.Equal(t, p.Spec.NodeName, s.ready(name).Spec.NodeName)
		require.Positive(t, s.waitForResume(name))
	}
}

// class creates a VolumeClass for the duration of the test.
func (s *space) class(name, spec string) {
	s.t.Helper()
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		// The class goes before the namespace. The label exempts it from the webhook, which would keep it.
		_, _ = s.k.run(ctx, "", "label", "--overwrite", "volumeclass", name, "remora.dev/revision=none")
		_, _ = s.k.run(ctx, "", "delete", "volumeclass", name, "--ignore-not-found")
	})
	_, err := s.k.run(s.t.Context(), fmt.Sprintf(`{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: %s}, spec: %s}`, name, spec), "apply", "-f", "-")
	require.NoError(s.t, err)
	s.allowBlockIn(name)
}

// waitForEventOn waits for an event with the given reason on the named object.
func (s *space) waitForEventOn(of, reason string) {
	s.t.Helper()
	s.until("event "+reason+" on "+of, func() bool {
		return slices.ContainsFunc(s.eventsOf(s.name, reason), func(e corev1.Event) bool { return e.InvolvedObject.Name == of })
	})
}

// TestKubectl checks that `kubectl cp` copies files into and out of a volume. A `kubectl debug`
// container must be able to mount the volume, but not the sidecar's private volumes.
func TestKubectl(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(barePod("p", annotated("data"), "", writerContainer("data")))
	s.ready("p")
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	content := strings.Repeat("what a user copies\n", 100_000)
	require.NoError(t, os.WriteFile(in, []byte(content), 0o644))
	s.kubectl("cp", in, "p:/data/copied", "-c", "writer")
	s.kubectl("cp", "p:/data/copied", out, "-c", "writer", "--retries=5")
	back, err := os.ReadFile(out)
	require.NoError(t, err)
	require.Equal(t, content, string(back))

	debug := func(container, volume, script string) (string, error) {
		profile := filepath.Join(dir, container)
		require.NoError(t, os.WriteFile(profile, fmt.Appendf(nil, `{"volumeMounts": [{"name": %q, "mountPath": "/seen"}]}`, volume), 0o644))
		return s.try("debug", "p", "--image="+toolsImage, "--image-pull-policy=IfNotPresent", "--profile=restricted", "--custom="+profile, "--container="+container, "--", "sh", "-c", script)
	}
	_, err = debug("thief", "remora-disks", "ls /seen")
	require.ErrorContains(t, err, "reserved for the sidecar")
	_, err = debug("doctor", "data", "wc -c </seen/copied; echo seen >/seen/by-the-doctor")
	require.NoError(t, err)
	s.until("the debug container's output", func() bool {
		output, _ := s.try("logs", "p", "-c", "doctor")
		return strings.TrimSpace(output) == fmt.Sprint(len(content))
	})
	s.until("the debug container's file", func() bool {
		output, _ := s.try("exec", "p", "-c", "writer", "--", "cat", "/data/by-the-doctor")
		return output == "seen\n"
	})
	require.Zero(t, restarts(s.ready("p"), "writer"))
}

// TestWebhookReplaced drains the webhook servers from each node in turn during continuous pod
// admissions. The PodDisruptionBudget must keep one server available, so that no admission fails.
// The test then kills both servers and applies a workload, which must still start because its
// controller retries.
func TestWebhookReplaced(t *testing.T) {
	if *installed || *offline {
		t.Skip("drains the webhook, which -installed leaves as it is")
	}
	s := newSpace(t)
	system := &space{t: t, k: s.k, name: "remora-system"}
	const label = "app.kubernetes.io/name=remora-webhook"
	servers := func() []string {
		return strings.Fields(system.kubectl("get", "pods", "-l", label, "-o", "jsonpath={.items[*].metadata.name}"))
	}
	before := servers()
	admitted, stop := s.admitContinuously()
	for node := range strings.FieldsSeq(s.kubectl("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}")) {
		s.drain(node, label)
		system.kubectl("rollout", "status", "deployment/remora-webhook", "--timeout=240s")
		s.uncordon(node)
	}
	so := admitted()
	s.until("admissions afterwards", func() bool { return admitted() > so+20 })
	stop()
	t.Logf("%d pods were admitted while all nodes were drained of the webhook; none was refused", admitted())
	s.until("the old webhook servers to be replaced", func() bool {
		now := servers()
		return len(now) == 2 && !slices.ContainsFunc(now, func(name string) bool { return slices.Contains(before, name) })
	})
	for _, name := range servers() {
		system.kill(system.ready(name), "webhook")
	}
	s.apply(statefulSet("db", 1, writerContainer("data")))
	s.ready("db-0")
	s.waitForResume("db-0")
}
