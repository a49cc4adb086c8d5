//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlugin kills, upgrades and downgrades the node plugin while a pod writes. After each step it
// also kills the sidecar, which must then get its FUSE descriptors from a plugin process that did
// not create them.
func TestPlugin(t *testing.T) {
	s := newSpace(t)
	s.apply(statefulSet("db", 1, busyWriter("data")))
	p := s.ready("db-0")
	s.waitForResume("db-0")
	system := &space{t: t, k: s.k, name: "remora-system"}
	// Recreate the plugin pods to reset the kubelet's restart backoff, which earlier tests have
	// increased.
	system.kubectl("rollout", "restart", "daemonset/remora-node")
	system.kubectl("rollout", "status", "daemonset/remora-node", "--timeout=240s")
	for range 3 {
		plugin := system.pluginOn(p.Spec.NodeName)
		node := system.ready(plugin)
		before := restarts(node, "node")
		system.killContainer(node, "node")
		s.until("the plugin's restart", func() bool { return restarts(system.pod(plugin), "node") > before })
		system.ready(plugin)
		s.restartSidecar("db-0")
	}
	for _, image := range []string{*remoraName + "-next", *remoraName} { // upgrade, then downgrade
		_, err := s.k.run(t.Context(), "", "-n", "remora-system", "set", "image", "daemonset/remora-node", "node="+image)
		require.NoError(t, err)
		_, err = s.k.run(t.Context(), "", "-n", "remora-system", "rollout", "status", "daemonset/remora-node", "--timeout=240s")
		require.NoError(t, err)
		s.restartSidecar("db-0")
	}
	require.Zero(t, restarts(s.ready("db-0"), "writer"))
	t.Log(tail(s.logs("db-0", "writer"), 1))
}

func (s *space) pluginOn(node string) (name string) {
	s.t.Helper()
	s.until("the plugin on "+node, func() bool {
		out, err := s.try("get", "pods", "-l", "app.kubernetes.io/name=remora-node", "--field-selector=spec.nodeName="+node, "-o", "jsonpath={.items[0].metadata.name}")
		name = out
		return err == nil && name != ""
	})
	return name
}

// TestImage changes the sidecar's image in a running pod. The sidecar must restart, and the
// application must see no error.
func TestImage(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(statefulSet("db", 1, busyWriter("data")))
	p := s.ready("db-0")
	require.Equal(t, "remora", p.Spec.InitContainers[0].Name)
	s.waitForResume("db-0")
	for _, image := range []string{*remoraName + "-next", *remoraName} {
		before := restarts(s.pod("db-0"), "remora")
		s.kubectl("patch", "pod", "db-0", "--type=json", "-p", fmt.Sprintf(`[{"op":"replace","path":"/spec/initContainers/0/image","value":%q}]`, image))
		s.until("the new sidecar", func() bool {
			p := s.pod("db-0")
			return p.Spec.InitContainers[0].Image == image && restarts(p, "remora") > before
		})
		s.ready("db-0")
	}
	require.Zero(t, restarts(s.pod("db-0"), "writer"))
	t.Log(tail(s.logs("db-0", "writer"), 1))
}

// TestOOM gets the sidecar OOM-killed by running a memory hog in its cgroup. The OOM killer kills
// the hog next. The application must see no error.
func TestOOM(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.class("e2e-limited", "{replicas: 1, sidecar: {resources: {requests: {cpu: 50m, memory: 256Mi}, limits: {memory: 256Mi}}}}")
	s.apply(strings.Replace(statefulSet("db", 1, busyWriter("data")), "data.remora.dev/size: 8Gi", "data.remora.dev/size: 8Gi, data.remora.dev/class: e2e-limited", 1))
	s.ready("db-0")
	for range 3 {
		p := s.ready("db-0")
		before := s.processes(p, "remora")
		pid, _, _ := strings.Cut(before[len(before)-1], " ")
		_, err := s.k.execOnNode(t.Context(), p.Spec.NodeName, fmt.Sprintf(`
			path=$(sed -n 's/^[0-9]*:memory://p; s/^0:://p' /proc/%[1]s/cgroup | head -n 1)
			for top in /proc/1/root/sys/fs/cgroup/memory /proc/1/root/sys/fs/cgroup; do [ -e $top$path/cgroup.procs ] && break; done
			echo 1000 >/proc/%[1]s/oom_score_adj
			sh -c "echo 0 >/proc/self/oom_score_adj; echo \$\$ >$top$path/cgroup.procs; exec tail /dev/zero" >/dev/null 2>&1 </dev/null`, pid))
		require.NoError(t, err)
		s.until("another sidecar", func() bool {
			now := s.processes(s.ready("db-0"), "remora")
			return len(now) > 0 && now[len(now)-1] != before[len(before)-1]
		})
		s.served("db-0")
		// With cgroup v2, the kernel kills the whole container, including the process that would log it.
		s.until("a record of the kill", func() bool {
			last := s.pod("db-0").Status.InitContainerStatuses[0].LastTerminationState.Terminated
			return last != nil && last.ExitCode == 137 || strings.Contains(s.logs("db-0", "remora"), "died: killed")
		})
	}
	require.Zero(t, restarts(s.pod("db-0"), "writer"))
	t.Log(tail(s.logs("db-0", "writer"), 1))
}
