//go:build kube

package kube

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/remotecommand"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const agentNamespace = "remora-e2e"

// startNodeAgents runs a privileged pod on every node, through which the tests access the node's
// processes and mounts.
func (k *kube) startNodeAgents(ctx context.Context) error {
	_, err := k.run(ctx, fmt.Sprintf(`
apiVersion: v1
kind: Namespace
metadata: {name: %[1]s, labels: {pod-security.kubernetes.io/enforce: privileged}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: hands, namespace: %[1]s}
spec:
  selector: {matchLabels: {app: hands}}
  template:
    metadata: {labels: {app: hands}}
    spec:
      hostPID: true
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      containers:
      - {name: hands, image: %[2]s, args: [wait], imagePullPolicy: IfNotPresent, securityContext: {privileged: true}}
`, agentNamespace, toolsImage), "apply", "-f", "-")
	if err != nil {
		return err
	}
	_, err = k.run(ctx, "", "-n", agentNamespace, "rollout", "status", "daemonset/hands", "--timeout=240s")
	return err
}

// nodeAgents returns the names of the running agent pods, by node.
func (k *kube) nodeAgents(ctx context.Context) (map[string]string, error) {
	var list corev1.PodList
	err := k.objects.List(ctx, &list, client.InNamespace(agentNamespace), client.MatchingFields{"status.phase": "Running"})
	pods := map[string]string{}
	for _, p := range list.Items {
		pods[p.Spec.NodeName] = p.Name
	}
	return pods, err
}

// execOnNode runs a busybox shell script in the agent pod of a node. With containerd 1.6, a
// short-lived exec can lose its output, so execOnNode appends an end marker and retries if the
// marker is missing. The script must therefore be idempotent.
func (k *kube) execOnNode(ctx context.Context, node, script string) (string, error) {
	const end = "nothing is missing"
	pods, err := k.nodeAgents(ctx)
	if err != nil {
		return "", err
	}
	for range 10 {
		out, err := k.execInAgent(ctx, pods[node], script+"\necho "+end)
		if text, found := strings.CutSuffix(strings.TrimSpace(out), end); found || err != nil {
			return text, err
		}
	}
	return "", fmt.Errorf("exec on %s repeatedly lost its output", node)
}

// execInAgent is like `kubectl exec`, without the cost of starting kubectl.
func (k *kube) execInAgent(ctx context.Context, pod, script string) (string, error) {
	request := k.core.RESTClient().Post().Namespace(agentNamespace).Resource("pods").Name(pod).SubResource("exec").Timeout(0).
		VersionedParams(&corev1.PodExecOptions{Command: []string{"sh", "-c", script}, Stdout: true, Stderr: true}, scheme.ParameterCodec)
	executor, err := remotecommand.NewSPDYExecutor(k.rest, http.MethodPost, request.URL())
	if err != nil {
		return "", fmt.Errorf("exec in node agent %q: %w", pod, err)
	}
	var out, stderr strings.Builder
	if err := executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: &out, Stderr: &stderr}); err != nil {
		return out.String(), fmt.Errorf("exec in node agent %s: %s: %w: %s", pod, script, err, &stderr)
	}
	return out.String(), nil
}

// mounts returns the mount table entries that contain one of the given pod UIDs, by node.
func (k *kube) mounts(ctx context.Context, uids []string) map[string]string {
	found := map[string]string{}
	pods, err := k.nodeAgents(ctx)
	if err != nil {
		return map[string]string{"?": err.Error()}
	}
	for node := range pods {
		out, err := k.execOnNode(ctx, node, "cat /proc/1/mountinfo")
		if err != nil {
			found[node] = err.Error()
		}
		for line := range strings.SplitSeq(out, "\n") {
			for _, uid := range uids {
				if strings.Contains(line, uid) {
					found[node] += line + "\n"
				}
			}
		}
	}
	return found
}

// processes returns the container's init process and that process's direct children, oldest first.
// Each entry holds the PID on the node and the start time. Deeper descendants and exec processes,
// such as kubelet probes, are excluded. The result is empty if the container is not running.
func (s *space) processes(p *corev1.Pod, container string) []string {
	s.t.Helper()
	id := containerID(p, container)
	if id == "" {
		return nil
	}
	out, err := s.k.execOnNode(s.t.Context(), p.Spec.NodeName, fmt.Sprintf(
		`first() { [ "$(awk '/^NSpid/ {print $NF}' /proc/$1/status)" = 1 ]; }
for d in $(grep -l %[1]s /proc/[0-9]*/cgroup 2>/dev/null); do
	d=${d%%/cgroup}; p=${d#/proc/}
	set -- $(sed 's/.*) //' $d/stat)
	if first $p || { grep -q %[1]s /proc/$2/cgroup && first $2; }; then echo $p ${20}; fi
done | sort -k 2n,2 -k 1n,1`, id))
	require.NoError(s.t, err)
	var all []string
	for line := range strings.SplitSeq(strings.TrimSpace(out), "\n") {
		if strings.Contains(line, " ") {
			all = append(all, line)
		}
	}
	return all
}

// kill sends SIGKILL to the container's youngest process, which is the one that serves requests.
// For the node plugin, use killContainer: its youngest process may be a short-lived mount helper.
func (s *space) kill(p *corev1.Pod, container string) {
	s.t.Helper()
	all := s.processes(p, container)
	require.NotEmpty(s.t, all, "no process of container %s of %s on %s", container, p.Name, p.Spec.NodeName)
	s.signal(p, all[len(all)-1])
}

// killContainer sends SIGKILL to the container's init process, which makes the kubelet restart the
// container.
func (s *space) killContainer(p *corev1.Pod, container string) {
	s.t.Helper()
	all := s.processes(p, container)
	require.NotEmpty(s.t, all, "no process of container %s of %s on %s", container, p.Name, p.Spec.NodeName)
	s.signal(p, all[0])
}

func (s *space) signal(p *corev1.Pod, process string) {
	s.t.Helper()
	if p.Namespace == "remora-system" {
		require.NoError(s.t, exclusive("killing "+p.Name))
	}
	pid, _, _ := strings.Cut(process, " ")
	_, err := s.k.execOnNode(s.t.Context(), p.Spec.NodeName, "kill -9 "+pid)
	require.NoError(s.t, err)
}

func containerID(p *corev1.Pod, container string) string {
	for _, c := range append(append([]corev1.ContainerStatus{}, p.Status.InitContainerStatuses...), p.Status.ContainerStatuses...) {
		if c.Name == container && c.State.Running != nil {
			_, id, _ := strings.Cut(c.ContainerID, "://")
			return id
		}
	}
	return ""
}
