//go:build kube

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestPrivileged installs a second injector in privileged mode, which serves only namespaces that
// an administrator has allowed. Rejections must state their reason. A writer and SQLite must see no
// error when either process of the sidecar container is killed. A deleted pod must leave no mount,
// and its successor must find the data.
func TestPrivileged(t *testing.T) {
	parallel(t)
	if *installed || *offline {
		t.Skip("installs a second injector, which -installed and -offline do not")
	}
	stable := newSpace(t)
	stable.installPrivileged()
	pod := barePod("p", annotated("data"), "", writerContainer("data"))
	refused := stable.sibling("r", "pod-security.kubernetes.io/enforce: privileged")
	// Retry, because the API server picks up webhook configurations with a delay.
	refused.until("a rejection that names the label", func() bool {
		err := refused.tryApply(pod)
		return err != nil && strings.Contains(err.Error(), "kubectl label namespace "+refused.name+" remora.dev/privileged=allowed")
	})
	require.ErrorContains(t, refused.tryApply(statefulSet("db", 1, writerContainer("data"))), "remora.dev/privileged",
		"a workload must be rejected when it is applied")
	strict := stable.sibling("s", "remora.dev/privileged: allowed, pod-security.kubernetes.io/enforce: restricted")
	require.ErrorContains(t, strict.tryApply(pod), "is a Pod Security level that refuses privileged containers")

	s := stable.sibling("p", "remora.dev/privileged: allowed, pod-security.kubernetes.io/enforce: privileged")
	s.kubectl("create", "rolebinding", "remora-pod", "--clusterrole=remora-pod", "--group=system:serviceaccounts:"+s.name)
	below := strings.Replace(shell("below", "data", "set -e; echo hello >/data/f; trap 'exit 0' TERM; while :; do sleep 1; done"), "mountPath: /data}", "mountPath: /data, subPath: a/b}", 1)
	s.apply(statefulSet("db", 1, busyWriter("data"), shell("sqlite", "data", sqliteScript), below))
	first := s.ready("db-0")
	require.Contains(t, first.Annotations["remora.dev/status"], `"mode":"privileged"`)
	require.Contains(t, s.kubectl("exec", "db-0", "-c", "writer", "--", "cat", "/data/a/b/f"), "hello",
		"the subPath must be a directory in the volume")
	require.NotEmpty(t, s.k.mounts(t.Context(), []string{string(first.UID)}),
		"the running pod's mounts must be visible on the node")
	require.Equal(t, "65534", s.uidOf(first, "sidecar"), "the sidecar process must not run as root")
	require.Equal(t, "0", s.uidOf(first, "hold"))
	out, err := s.try("set", "image", "pod/db-0", "remora="+*remoraName+"-next")
	require.ErrorContains(t, err, "would break the mounts of a running pod", out)
	for i := range *kills {
		s.killProcess(s.ready("db-0"), []string{"sidecar", "hold"}[i%2])
		p := s.ready("db-0")
		for _, c := range []string{"remora", "writer", "sqlite", "below"} {
			require.Zero(t, restarts(p, c), "kill %d: container %s was started again", i, c)
		}
	}
	t.Logf("%d kills; the writer: %s", *kills, tail(s.logs("db-0", "writer"), 1))
	s.killContainer(s.ready("db-0"), "below")
	s.until("the application container to restart", func() bool { return restarts(s.ready("db-0"), "below") > 0 })
	for _, line := range s.memory(s.name, "db-0", "remora") {
		t.Log("FIGURE privileged sidecar:", line)
	}
	p := s.replaced("db-0", func() { s.kubectl("delete", "pod", "db-0") })
	s.requireIntactSQLite("db-0")
	require.Equal(t, first.Spec.NodeName, p.Spec.NodeName, "the new pod must run on its volume's node")
	s.noMounts(first, "after the pod was deleted")

	// Kill the whole container. That ends the FUSE connection, so the pod must be replaced, but the
	// data survives.
	s.killContainer(p, "remora")
	s.until("the sidecar container to restart", func() bool { p := s.pod("db-0"); return p != nil && restarts(p, "remora") > 0 })
	next := s.replaced("db-0", func() { s.kubectl("delete", "pod", "db-0") })
	s.noMounts(p, "after deleting a pod whose sidecar container was killed")

	// Kill the container and force-delete the pod at once. The stale mounts remain until another
	// sidecar cleans them up, and nothing may hang.
	s.replaced("db-0", func() {
		s.killContainer(next, "remora")
		s.kubectl("delete", "pod", "db-0", "--force", "--grace-period=0")
	})
	s.noMounts(next, "after a pod that was killed and deleted by force")
}

// replaced calls end to terminate a pod, and returns the replacement pod once its writer has found
// the earlier records.
func (s *space) replaced(name string, end func()) *corev1.Pod {
	s.t.Helper()
	uid := s.pod(name).UID
	end()
	s.until("the next pod", func() bool { p := s.pod(name); return p != nil && p.UID != uid })
	p := s.ready(name)
	s.until("the next writer", func() bool { return len(s.logs(name, "writer")) > 0 })
	require.NotContains(s.t, s.logs(name, "writer"), "resumed at 0,")
	return p
}

// noMounts waits until no node has a mount of the pod.
func (s *space) noMounts(p *corev1.Pod, when string) {
	s.t.Helper()
	start := time.Now()
	s.until("no mount of the pod "+when, func() bool { return len(s.k.mounts(s.t.Context(), []string{string(p.UID)})) == 0 })
	s.t.Logf("no mount is left %s, %s later", when, time.Since(start).Round(100*time.Millisecond))
}

// sibling creates another namespace for the same test, with the given labels. The canary injector
// handles that namespace.
func (s *space) sibling(suffix, labels string) *space {
	s.t.Helper()
	other := &space{t: s.t, k: s.k, name: s.name + "-" + suffix}
	other.apply(fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {remora.dev/injection: enabled, remora.dev/revision: canary, %s}}}`, other.name, labels))
	s.t.Cleanup(other.deleteNamespace)
	other.awaitServiceAccount()
	return other
}

// killProcess kills the process that runs a remora subcommand in a privileged sidecar container. It
// waits until a new process has started and the volume responds.
func (s *space) killProcess(p *corev1.Pod, command string) {
	s.t.Helper()
	pid := func() string { return s.onProcess(p, command, "echo ${d#/proc/}") }
	before := pid()
	_, err := strconv.Atoi(before)
	require.NoError(s.t, err, "one process of %s", command)
	s.signal(p, before)
	s.until("another "+command, func() bool {
		now := pid()
		_, err := strconv.Atoi(now)
		return err == nil && now != before
	})
	s.served(p.Name)
}

// onProcess runs a script on the pod's node for the sidecar container's process that runs the given
// remora subcommand. In the script, $d is the process's directory in /proc.
func (s *space) onProcess(p *corev1.Pod, command, script string) string {
	s.t.Helper()
	out, err := s.k.execOnNode(s.t.Context(), p.Spec.NodeName, fmt.Sprintf(
		`for d in /proc/[0-9]*; do if grep -q %s $d/cgroup 2>/dev/null && tr '\0' ' ' <$d/cmdline 2>/dev/null | grep -q '^[^ ]*remora %s '; then %s; fi; done`,
		containerID(p, "remora"), command, script))
	require.NoError(s.t, err)
	return strings.TrimSpace(out)
}

func (s *space) uidOf(p *corev1.Pod, command string) string {
	s.t.Helper()
	return s.onProcess(p, command, "grep ^Uid: $d/status | cut -f3")
}

// installPrivileged installs the injector of manifests/overlays/canary in privileged mode for the
// duration of the test.
func (s *space) installPrivileged(flags ...string) {
	s.t.Helper()
	var more strings.Builder
	for _, flag := range append(flags, "--allow-image="+*remoraName+"-next") {
		fmt.Fprintf(&more, "    - {op: add, path: /spec/template/spec/containers/0/args/-, value: %q}\n", flag)
	}
	dir := filepath.Join(s.k.root, "bin", "e2e-"+s.t.Name())
	require.NoError(s.t, os.MkdirAll(dir, 0o755))
	rbac, err := os.ReadFile(filepath.Join(s.k.root, "manifests/components/privileged/rbac.yaml"))
	require.NoError(s.t, err)
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "rbac.yaml"), rbac, 0o644))
	name, tag, _ := strings.Cut(*remoraName, ":")
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "kustomization.yaml"), fmt.Appendf(nil, `apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../manifests/overlays/canary, rbac.yaml]
images: [{name: remora-storage/remora, newName: %q, newTag: %q}]
patches:
- target: {kind: Deployment}
  patch: |
    - {op: replace, path: /spec/template/spec/containers/0/args/1, value: --mode=privileged}
    - {op: replace, path: /spec/template/spec/containers/0/args/2, value: %q}
%s`, name, tag, "--image="+*remoraName, more.String()), 0o644))
	s.applyCanary(dir)
}
