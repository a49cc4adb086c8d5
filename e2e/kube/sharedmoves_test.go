//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// sharingDeployment returns a Deployment whose pods mount the claim "shared".
func sharingDeployment(name string, replicas int, more string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {replicas: %[2]d,
selector: {matchLabels: {app: %[1]s}}, template: %[3]s}}`, name, replicas, claimTemplate(name, usesClaim("shared")+more, idleContainer()))
}

// awaitSharers waits until n pods of a Deployment are ready on one node other than not, and returns it.
func (s *space) awaitSharers(name string, n int, not string) (node string) {
	s.t.Helper()
	s.until(fmt.Sprint(n, " ready pods of ", name), func() bool {
		list, err := s.k.core.Pods(s.name).List(s.t.Context(), metav1.ListOptions{LabelSelector: "app=" + name})
		if err != nil {
			return false
		}
		ready := map[string]int{}
		for _, p := range list.Items {
			if rules.Ready(&p) && p.Spec.NodeName != not {
				node = p.Spec.NodeName
				ready[node]++
			}
		}
		return ready[node] == n
	})
	return node
}

// TestSharedClaimMoves drains the node of a ReadWriteMany Deployment, and then cuts the power of the
// next one, where a bare pod also uses the claim.
func TestSharedClaimMoves(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(s.sharedClaim() + "\n---\n" + sharingDeployment("web", 2, ""))
	first := s.awaitSharers("web", 2, "")
	s.inSync(s.bound("shared"), 3)
	s.inPod(s.podOf("app=web"), "echo content >/data/file && sync /data/file")

	began, failures := time.Now(), len(s.eventsOf(s.name, "FailedScheduling"))
	s.kubectl("drain", first, "--pod-selector=app=web")
	second := s.awaitSharers("web", 2, first)
	t.Logf("FIGURE both pods ran again %v after the drain began", time.Since(began).Round(100*time.Millisecond))
	if time.Since(began) > 30*time.Second {
		t.Log(s.kubectl("get", "events", "--sort-by=.metadata.creationTimestamp"))
	}
	require.Len(t, s.eventsOf(s.name, "FailedScheduling"), failures, "the new pods must not wait for the scheduler's retry")
	s.kubectl("uncordon", first)

	s.apply(barePod("shell", "", usesClaim("shared"), idleContainer()))
	require.Equal(t, second, s.ready("shell").Spec.NodeName)
	s.inSync(s.bound("shared"), 3)
	s.clusterCommand("node-kill", second)
	s.awaitSharers("web", 2, second)
	s.awaitEvent("shell", "PodFailedOver", "kept claim shared")
	require.Equal(t, "content", strings.TrimSpace(s.inPod(s.podOf("app=web"), "cat /data/file")))
}

// TestSharedClaimWithOwnAffinity starts the pods of a ReadWriteMany claim next to another application.
func TestSharedClaimWithOwnAffinity(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(barePod("cache", "labels: {app: cache}", "", plainContainer()))
	node := s.ready("cache").Spec.NodeName
	s.apply(s.sharedClaim() + "\n---\n" + sharingDeployment("web", 2, `affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
[{topologyKey: `+corev1.LabelHostname+`, labelSelector: {matchLabels: {app: cache}}}]}},`))
	require.Equal(t, node, s.awaitSharers("web", 2, ""))
}

// plainContainer returns a container that mounts no volume.
func plainContainer() string {
	return fmt.Sprintf("{name: idle, image: %s, command: [tools, wait], %s}", toolsImage, restricted)
}

// TestSharedClaimAfterABlockedDrain has one new pod wait long before the other. The kubelet then gives
// its attempts to mount the claim to the first, although the second may be admitted as the owner.
func TestSharedClaimAfterABlockedDrain(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(s.sharedClaim() + "\n---\n" + sharingDeployment("web", 2, ""))
	first := s.awaitSharers("web", 2, "")
	s.inSync(s.bound("shared"), 3)
	s.kubectl("create", "pdb", "web", "--selector=app=web", "--min-available=1")
	defer s.kubectl("uncordon", first)
	_, err := s.try("drain", first, "--pod-selector=app=web", "--timeout=20s")
	require.Error(t, err)
	require.NotEmpty(t, s.eventsOf(s.name, "VolumeBusy"))
	s.kubectl("delete", "pdb", "web")
	began := time.Now()
	s.kubectl("drain", first, "--pod-selector=app=web")
	s.awaitSharers("web", 2, first)
	t.Logf("FIGURE both pods ran again %v after the second drain began", time.Since(began).Round(100*time.Millisecond))
	require.Empty(t, s.eventsOf(s.name, "PodMoved"), "the controller had to break a deadlock")
}
