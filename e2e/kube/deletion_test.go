//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestDeletion deletes pods in several ways while they write. No pod, mount or kubelet pod
// directory may be left behind, and another pod on the same node must see no error.
func TestDeletion(t *testing.T) {
	parallel(t)
	neighbor := newSpace(t)
	neighbor.apply(statefulSet("db", 1, writerContainer("data")))
	node := neighbor.ready("db-0").Spec.NodeName
	pinned := fmt.Sprintf("nodeSelector: {kubernetes.io/hostname: %s},", node)

	ways := map[string]func(s *space, p *corev1.Pod){
		"delete": func(s *space, p *corev1.Pod) { s.kubectl("delete", "pod", p.Name, "--timeout=240s") },
		"force":  func(s *space, p *corev1.Pod) { s.kubectl("delete", "pod", p.Name, "--force", "--grace-period=0") },
		"sidecar killed before": func(s *space, p *corev1.Pod) {
			s.kill(p, "remora")
			s.kubectl("delete", "pod", p.Name, "--timeout=240s")
		},
		"container killed before": func(s *space, p *corev1.Pod) {
			s.killContainer(p, "remora")
			s.kubectl("delete", "pod", p.Name, "--timeout=240s")
		},
		"sidecar killed during": func(s *space, p *corev1.Pod) {
			s.kubectl("exec", p.Name, "-c", "lingers", "--", "touch", "/tmp/stay")
			s.kubectl("delete", "pod", p.Name, "--wait=false")
			s.kill(p, "remora")
			s.kubectl("exec", p.Name, "-c", "lingers", "--", "rm", "/tmp/stay")
			s.kubectl("wait", "--for=delete", "pod/"+p.Name, "--timeout=240s")
		},
	}
	s := newSpace(t)
	// This container keeps its pod terminating for as long as the file /tmp/stay exists.
	lingers := shell("lingers", "data", `trap "sleep 2; while [ -e /tmp/stay ]; do sleep 0.1; done; date >/data/last; exit 0" TERM; while :; do sleep 0.2; done`)
	for name, remove := range ways {
		pod := "p-" + strings.ReplaceAll(name, " ", "-")
		manifest := strings.Replace(barePod(pod, annotated("data"), pinned, writerContainer("data"), lingers), "terminationGracePeriodSeconds: 5", "terminationGracePeriodSeconds: 600", 1)
		s.apply(manifest)
		p := s.ready(pod)
		s.waitForResume(pod)
		remove(s, p)
		s.until(name+": the pod's mounts and directory to be removed", func() bool {
			left := s.k.mounts(t.Context(), []string{string(p.UID)})
			out, err := s.k.execOnNode(t.Context(), node, fmt.Sprintf("ls -d /proc/1/root/var/lib/kubelet/pods/%s 2>/dev/null || true", p.UID))
			return err == nil && len(left) == 0 && out == ""
		})
		s.apply(manifest) // the next pod with this name must find the data
		s.ready(pod)
		require.Positive(t, s.waitForResume(pod), name)
		// Otherwise, the namespace controller pauses for half of the pod's grace period.
		s.kubectl("delete", "pod", pod, "--timeout=240s")
	}
	require.Zero(t, restarts(neighbor.ready("db-0"), "writer"), "another pod on the node saw an error")
}

// TestSubPath checks that subPath mounts are removed without aborting the FUSE connection, both for
// a deleted pod and for a completed Job. The kubelet inspects these mounts before unmounting them,
// when the sidecar has already exited.
func TestSubPath(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	below := func(text string) string {
		return strings.Replace(text, "mountPath: /data}", "mountPath: /data, subPath: a/b}", 1)
	}
	s.apply(below(barePod("p", annotated("data"), "", writerContainer("data"))))
	s.apply(`{apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: {template: {metadata: {` + annotated("data") + `}, spec: {restartPolicy: Never, ` + podSecurity +
		`, volumes: [{name: data, emptyDir: {}}], containers: [` + below(writerContainer("data", "-records", `"100"`)) + `]}}}}`)
	uids := map[string]string{"p": string(s.ready("p").UID)}
	s.waitForResume("p")
	s.kubectl("delete", "pod", "p", "--timeout=240s")
	s.kubectl("wait", "--for=condition=complete", "job/once", "--timeout=240s")
	job := s.podOf("job-name=once")
	uids[job] = string(s.pod(job).UID)
	for pod, uid := range uids {
		s.until("no mount of "+pod, func() bool { return len(s.k.mounts(t.Context(), []string{uid})) == 0 })
		reasons := s.kubectl("get", "events", "--field-selector=involvedObject.name="+pod, "-o", "jsonpath={.items[*].reason}")
		require.NotContains(t, reasons, "VolumeAborted", pod)
	}
}

// TestNamespace deletes a whole namespace while its pods write and one sidecar is dead.
func TestNamespace(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(statefulSet("db", 2, writerContainer("data")))
	for _, name := range []string{"db-0", "db-1"} {
		s.ready(name)
		s.waitForResume(name)
	}
	s.killContainer(s.ready("db-1"), "remora")
	// The cleanup, deleteNamespace, deletes the namespace and checks for leftover mounts.
}

// TestNodeRestart cuts the power of a node while a pod writes. After the node restarts, the pod
// must run there again with its data.
func TestNodeRestart(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(oneReplica(statefulSet("db", 1, writerContainer("data"))))
	p := s.ready("db-0")
	s.waitForResume("db-0")
	s.until("some records", func() bool { return strings.Contains(s.logs("db-0", "writer"), "at ") })
	require.NoError(t, s.k.cluster(t.Context(), "node-kill", p.Spec.NodeName))
	down := time.Now()
	s.until("the pod to become unready", func() bool { return !condition(s.pod("db-0"), corev1.PodReady) })
	missed := time.Since(down)
	require.NoError(t, s.k.cluster(t.Context(), "node-up", p.Spec.NodeName))
	up := time.Now()
	var q *corev1.Pod
	s.until("the pod to be ready again", func() bool {
		q = s.pod("db-0")
		if q == nil || q.DeletionTimestamp != nil || !condition(q, corev1.PodReady) {
			return false
		}
		return q.UID != p.UID || containerID(q, "writer") != containerID(p, "writer")
	})
	require.Equal(t, p.Spec.NodeName, q.Spec.NodeName)
	s.until("the writer", func() bool { return s.resumed("db-0") > 0 })
	t.Logf("unready after %.1f s; ready %.1f s after the node was powered on", missed.Seconds(), time.Since(up).Seconds())
	s.until("the node agents", func() bool { pods, err := s.k.nodeAgents(t.Context()); return err == nil && len(pods) == 3 })
}

// TestWebhookDown checks that, during a webhook outage, pods without Remora volumes start, pods
// with Remora volumes are rejected with a reason, and running pods are unaffected. Admission must
// work again after the outage.
func TestWebhookDown(t *testing.T) {
	s := newSpace(t)
	system := &space{t: t, k: s.k, name: "remora-system"}
	s.apply(statefulSet("db", 1, writerContainer("data")))
	s.ready("db-0")
	system.kubectl("scale", "deployment/remora-webhook", "--replicas=0")
	back := func() {
		system.kubectl("scale", "deployment/remora-webhook", "--replicas=2")
		system.kubectl("rollout", "status", "deployment/remora-webhook", "--timeout=240s")
	}
	defer back()
	system.until("no webhook", func() bool {
		out, err := system.try("get", "pods", "-l", "app.kubernetes.io/name=remora-webhook", "-o", "name")
		return err == nil && out == ""
	})
	s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: plain}, spec: {` + podSecurity + `, containers: [` + writerContainer("data") + `], volumes: [{name: data, emptyDir: {}}]}}`)
	s.ready("plain")
	err := s.tryApply(barePod("wants", annotated("data"), "", writerContainer("data")))
	require.ErrorContains(t, err, "pods.remora.dev")
	s.restartSidecar("db-0")
	back()
	s.until("the pod to be admitted", func() bool {
		return s.tryApply(barePod("wants", annotated("data"), "", writerContainer("data"))) == nil
	})
	s.ready("wants")
	require.Zero(t, restarts(s.ready("db-0"), "writer"))
}

// TestCorruptReplica corrupts both superblocks of a volume's only replica. The volume must not be
// mounted, the application must not start, the log and an event must report the failure, and the
// pod must still be deletable.
func TestCorruptReplica(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	pod := barePod("p", oneReplica(annotated("data")), "", writerContainer("data"))
	s.apply(pod)
	node := s.ready("p").Spec.NodeName
	s.waitForResume("p")
	s.kubectl("delete", "pod", "p", "--timeout=240s")
	_, err := s.k.execOnNode(t.Context(), node, fmt.Sprintf("for f in /proc/1/root/var/lib/remora/%s/disk-0/replicas/*/superblock; do dd if=/dev/urandom of=$f bs=4096 count=2 conv=notrunc 2>/dev/null; done", s.name))
	require.NoError(t, err)
	s.apply(pod)
	s.until("the FailedPostStartHook event", func() bool {
		out, err := s.try("get", "events", "--field-selector=involvedObject.name=p", "-o", "jsonpath={.items[*].reason}")
		return err == nil && strings.Contains(out, "FailedPostStartHook")
	})
	s.until("the sidecar's log", func() bool {
		now, _ := s.try("logs", "p", "-c", "remora")
		before, _ := s.try("logs", "p", "-c", "remora", "--previous")
		return strings.Contains(now+before, "volume is not mounted") && strings.Contains(now+before, "remora check")
	})
	p := s.pod("p")
	require.Zero(t, restarts(p, "writer"))
	require.Empty(t, containerID(p, "writer"))
	s.kubectl("delete", "pod", "p", "--timeout=240s")
}

// TestDeleteReplica deletes a replica's directory with the remora.dev/delete-replica label. A pod
// that needs the volume must then wait, with an event, until the Volume is deleted. The pod then
// gets an empty volume.
func TestDeleteReplica(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	pod := barePod("p", oneReplica(annotated("data")), "", writerContainer("data"))
	s.apply(pod)
	node := s.ready("p").Spec.NodeName
	s.waitForResume("p")
	replica := s.kubectl("get", "volumes.remora.dev", "data-p", "-o", "jsonpath={.status.members[0].replica}")
	s.kubectl("label", "volumes.remora.dev", "data-p", "remora.dev/delete-replica="+replica)
	s.waitForEventOn("data-p", "ReplicaNotDeleted") // the volume's pod is still running
	require.Zero(t, restarts(s.ready("p"), "writer"))
	s.kubectl("delete", "pod", "p", "--timeout=240s")
	s.waitForEventOn("data-p", "ReplicaDeleted")
	out, err := s.k.execOnNode(t.Context(), node, fmt.Sprintf("ls /proc/1/root/var/lib/remora/%s", s.name))
	require.NoError(t, err)
	require.Empty(t, strings.TrimSpace(out))
	s.apply(pod)
	s.waitForEventOn("p", "VolumeDeleted")
	s.kubectl("delete", "volumes.remora.dev", "data-p")
	s.ready("p")
	require.Zero(t, s.waitForResume("p"))
}
