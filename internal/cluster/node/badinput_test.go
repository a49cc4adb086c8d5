package node_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
)

// TestForgedRequests checks that the plugin rejects invalid requests from a pod's author or a
// misconfigured kubelet.
func TestForgedRequests(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	other := r.api.pod("default", "web", "n1", []string{"data"}, nil)
	mount := map[string]string{"kind": "mount", "volume": "data"}
	base := r.target(p, "data")
	require.NoError(t, os.MkdirAll(filepath.Dir(base), 0o755))
	for _, c := range []struct {
		name string
		do   func(q *csi.NodePublishVolumeRequest)
		code codes.Code
		want string
	}{
		{"no kind", func(q *csi.NodePublishVolumeRequest) { delete(q.VolumeContext, "kind") }, codes.InvalidArgument, "allowed: mount, disks, local"},
		{"unknown attribute", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext["hostPath"] = "/etc" }, codes.InvalidArgument, `unknown attribute "hostPath"`},
		{"another volume's name", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext["volume"] = "logs" }, codes.InvalidArgument, "allowed: the volume's own name"},
		{"path traversal", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext["volume"] = "../../x" }, codes.InvalidArgument, "allowed: the volume's own name"},
		{"disks under another name", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext = with(q, "kind", "disks", "volume", "") }, codes.InvalidArgument, "only remora-disks"},
		{"kind local for a sidecar volume", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext["kind"] = "local" }, codes.PermissionDenied, "does not use engine local"},
		{"not ephemeral", func(q *csi.NodePublishVolumeRequest) { delete(q.VolumeContext, "csi.storage.k8s.io/ephemeral") }, codes.InvalidArgument, "not PersistentVolumes"},
		{"no pod info", func(q *csi.NodePublishVolumeRequest) { delete(q.VolumeContext, "csi.storage.k8s.io/pod.uid") }, codes.InvalidArgument, "podInfoOnMount"},
		{"another pod's UID", func(q *csi.NodePublishVolumeRequest) {
			q.VolumeContext["csi.storage.k8s.io/pod.uid"] = string(other.UID)
		}, codes.InvalidArgument, "belongs to pod"},
		{"another pod's name", func(q *csi.NodePublishVolumeRequest) { q.VolumeContext["csi.storage.k8s.io/pod.name"] = "web" }, codes.FailedPrecondition, "now has UID"},
		{"another namespace", func(q *csi.NodePublishVolumeRequest) {
			q.VolumeContext["csi.storage.k8s.io/pod.namespace"] = "kube-system"
		}, codes.FailedPrecondition, "does not exist"},
		{"a path as namespace", func(q *csi.NodePublishVolumeRequest) {
			q.VolumeContext["csi.storage.k8s.io/pod.namespace"] = "../../nodes"
		}, codes.InvalidArgument, "invalid pod name"},
		{"target elsewhere", func(q *csi.NodePublishVolumeRequest) { q.TargetPath = "/etc" }, codes.InvalidArgument, "not below the kubelet's directory"},
		{"target with dots", func(q *csi.NodePublishVolumeRequest) {
			q.TargetPath = strings.Replace(base, "/volumes/", "/../"+string(other.UID)+"/volumes/", 1)
		}, codes.InvalidArgument, "is not pods/"},
		{"UID with dots", func(q *csi.NodePublishVolumeRequest) { q.TargetPath = strings.Replace(base, string(p.UID), "..", 1) }, codes.InvalidArgument, "invalid pod UID"},
		{"block device", func(q *csi.NodePublishVolumeRequest) {
			q.VolumeCapability.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
		}, codes.InvalidArgument, "not block devices"},
		{"read-only", func(q *csi.NodePublishVolumeRequest) { q.Readonly = true }, codes.InvalidArgument, "volumeMounts"},
		{"empty request", func(q *csi.NodePublishVolumeRequest) { *q = csi.NodePublishVolumeRequest{} }, codes.InvalidArgument, "target path"}, //nolint:govet // copying an empty message is safe
	} {
		q := publishRequest(base, p, mount)
		c.do(q)
		_, err := r.driver.NodePublishVolume(t.Context(), q)
		require.Equal(t, c.code, status.Code(err), "%s: %v", c.name, err)
		require.ErrorContains(t, err, c.want, c.name)
	}
	require.Empty(t, r.mounts())
	require.Empty(t, names(t, filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/pods")))
	_, err := r.driver.NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{TargetPath: "/etc"})
	require.Equal(t, codes.InvalidArgument, status.Code(err))
}

// with sets volume attributes from key-value pairs and returns them. An empty value deletes the
// key.
func with(q *csi.NodePublishVolumeRequest, pairs ...string) map[string]string {
	for i := 0; i < len(pairs); i += 2 {
		if q.VolumeContext[pairs[i]] = pairs[i+1]; pairs[i+1] == "" {
			delete(q.VolumeContext, pairs[i])
		}
	}
	return q.VolumeContext
}

// TestPodsAreRefused checks that admission depends on the pod as the API server reports it.
func TestPodsAreRefused(t *testing.T) {
	r := newRig(t, nil)
	r.api.put("/api/v1/namespaces/plain", corev1.Namespace{})
	r.api.put("/apis/remora.dev/v1alpha1/volumeclasses/small", v1alpha1.VolumeClass{Spec: v1alpha1.VolumeClassSpec{Replicas: new(1), MaxSize: "512Mi"}})
	remora := func(p *corev1.Pod) *corev1.Container { return &p.Spec.InitContainers[0] }
	for _, c := range []struct {
		name      string
		namespace string
		node      string
		change    func(*corev1.Pod)
		want      string
	}{
		{"other-node", "default", "n2", nil, `is scheduled on node "n2", not on this node ("n1")`},
		{"not-opted-in", "plain", "n1", nil, "kubectl label namespace plain remora.dev/injection=enabled"},
		{"no-sidecar", "default", "n1", func(p *corev1.Pod) { p.Spec.InitContainers = nil }, "has no init container remora"},
		{"stripped", "default", "n1", func(p *corev1.Pod) { remora(p).RestartPolicy = nil }, "is missing restartPolicy: Always"},
		{"other-mode", "default", "n1", func(p *corev1.Pod) { remora(p).Args[1] = "--mode=dev" }, "not a sidecar in mode node"},
		{"bad-flag", "default", "n1", func(p *corev1.Pod) { remora(p).Args[2] = "--volume=name=data" }, "is missing"},
		{"twice", "default", "n1", func(p *corev1.Pod) { remora(p).Args = append(remora(p).Args, remora(p).Args[2]) }, "twice"},
		{"another", "default", "n1", func(p *corev1.Pod) { remora(p).Args[2] = "--volume=" + flagOf("logs") }, "not served by the pod's sidecar"},
		{"too-large", "default", "n1", func(p *corev1.Pod) {
			remora(p).Args[2] = "--volume=name=data,size=1073741824,class=small,replicas=1,sealing=on,trace=off"
		}, "outside the limits of class small"},
		{"other-class", "default", "n1", func(p *corev1.Pod) {
			remora(p).Args[2] = "--volume=name=data,size=1073741824,class=gold,replicas=1,sealing=on,trace=off"
		}, `VolumeClass "gold" not found`},
		{"unsealed", "default", "n1", func(p *corev1.Pod) {
			remora(p).Args[2] = "--volume=name=data,size=1073741824,class=default,replicas=1,sealing=off,trace=off"
		}, "does not match class default"},
	} {
		p := r.api.pod(c.namespace, c.name, c.node, []string{"data"}, c.change)
		require.ErrorContains(t, r.publishMount(p, "data"), c.want, c.name)
	}
	r.eventually("the refusals are recorded as events", func() bool {
		return contains(r.api.reasons("no-sidecar"), "NotInjected") && contains(r.api.reasons("not-opted-in"), "NotOptedIn")
	})
	require.Empty(t, r.mounts())
	require.LessOrEqual(t, len(names(t, r.cfg.Root)), 1)
}

// TestLinksAreNotFollowed checks that the plugin never mounts, creates or removes anything through
// a symbolic link.
func TestLinksAreNotFollowed(t *testing.T) {
	r := newRig(t, nil)
	trap := filepath.Join(r.dir, "trap")
	require.NoError(t, os.MkdirAll(filepath.Join(trap, "mount"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(trap, "mount", "precious"), nil, 0o600))

	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	parent := filepath.Dir(r.target(p, "data"))
	require.NoError(t, os.MkdirAll(filepath.Dir(parent), 0o755))
	require.NoError(t, os.Symlink(trap, parent))
	_, err := r.driver.NodePublishVolume(t.Context(), publishRequest(r.target(p, "data"), p, map[string]string{"kind": "mount", "volume": "data"}))
	require.ErrorContains(t, err, "not a directory")
	_, err = r.driver.NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{TargetPath: r.target(p, "data")})
	require.ErrorContains(t, err, "not a directory")
	require.NoError(t, os.Remove(parent))

	require.NoError(t, os.MkdirAll(parent, 0o755))
	require.NoError(t, os.Symlink(filepath.Join(trap, "mount"), r.target(p, "data")))
	require.ErrorContains(t, r.publishMount(p, "data"), "not a directory")
	require.NoError(t, os.Remove(r.target(p, "data")))

	require.NoError(t, r.publishMount(p, "data"))
	disk := filepath.Join(r.cfg.Root, "default", "disk-0")
	require.NoError(t, os.Remove(disk))
	require.NoError(t, os.Symlink(trap, disk))
	require.ErrorContains(t, r.publishDisks(p), "not a directory")
	require.Equal(t, []string{"fuse.remora " + strings.TrimPrefix(r.target(p, "data"), r.cfg.KubeletDir)}, asFUSE(r.mounts()))
	require.Equal(t, []string{"mount"}, names(t, trap))
	require.Equal(t, []string{"precious"}, names(t, filepath.Join(trap, "mount")))
}

// TestTargets covers target paths that are missing, busy, or have an unknown mount on them.
func TestTargets(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.unpublish(p, "data") // unpublishing a volume that was never published is a no-op

	require.NoError(t, os.MkdirAll(r.target(p, "data"), 0o755))
	require.NoError(t, unix.Mount("stale", r.target(p, "data"), "tmpfs", 0, ""))
	require.NoError(t, r.publishMount(p, "data"))
	require.Len(t, r.mounts(), 1, "the leftover mount is removed")
	require.NoError(t, r.publishDisks(p))
	r.sidecar(p)
	file := filepath.Join(r.target(p, "data"), "file")
	writer := r.program(file) // an open file must not make unpublish fail with EBUSY
	r.unpublish(p, "data", "remora-disks")
	require.Error(t, writer.wait())
	require.Empty(t, r.mounts())

	r.publishAll(p)
	// Unpublishing must work even if the state file is lost.
	r.plugin.kill()
	require.NoError(t, os.RemoveAll(filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/state")))
	r.start()
	r.unpublish(p, "data", "remora-disks")
	require.Empty(t, r.mounts())
}

// TestConfiguration checks that each invalid flag is named in the error.
func TestConfiguration(t *testing.T) {
	err := node.Run(t.Context(), node.Config{KubeletDir: "kubelet", Root: "/a/../b", HangBudget: -1})
	for _, want := range []string{"--node", `--kubelet-dir "kubelet"`, `--root "/a/../b"`, "--hang-budget"} {
		require.ErrorContains(t, err, want)
	}
}

// TestRegistration registers the driver the way the kubelet does.
func TestRegistration(t *testing.T) {
	r := newRig(t, nil)
	info, c := r.register()
	require.Equal(t, node.Driver, info.Name)
	require.Equal(t, registration.CSIPlugin, info.Type)
	require.Equal(t, filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/csi.sock"), info.Endpoint)
	id, err := r.driver.NodeGetInfo(t.Context(), &csi.NodeGetInfoRequest{})
	require.NoError(t, err)
	require.Equal(t, "n1", id.NodeId)
	_, err = c.NotifyRegistrationStatus(t.Context(), &registration.RegistrationStatus{PluginRegistered: true})
	require.NoError(t, err)
}

// TestRegistrationRefused checks that the plugin recreates its socket after a rejection, which
// makes the kubelet retry. The plugin eventually exits, so that a permanent failure is noticed.
func TestRegistrationRefused(t *testing.T) {
	r := newRig(t, nil)
	ready := func() string {
		res, err := http.Get("http://" + r.cfg.Listen + "/readyz")
		require.NoError(t, err)
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		return string(b)
	}
	socket := filepath.Join(r.cfg.KubeletDir, "plugins_registry/remora.dev-reg.sock")
	refuse := func() {
		before, err := os.Lstat(socket)
		require.NoError(t, err)
		_, c := r.register()
		_, err = c.NotifyRegistrationStatus(t.Context(), &registration.RegistrationStatus{Error: "CSINode cannot be written"})
		require.NoError(t, err)
		r.eventually("the registration socket is recreated", func() bool {
			now, err := os.Lstat(socket)
			return err == nil && now.ModTime() != before.ModTime()
		})
	}
	refuse()
	refuse()
	require.Contains(t, ready(), "CSINode cannot be written")
	_, c := r.register()
	_, err := c.NotifyRegistrationStatus(t.Context(), &registration.RegistrationStatus{PluginRegistered: true})
	require.NoError(t, err)
	require.Equal(t, "ok\n", ready())

	r.plugin.end(syscall.SIGTERM)
	r.cfg.Registration = 1
	r.start()
	_, c = r.register()
	_, err = c.NotifyRegistrationStatus(t.Context(), &registration.RegistrationStatus{Error: "no"})
	require.NoError(t, err)
	require.Error(t, r.plugin.wait())
}

// call sends a raw request to a pod's socket, as a tenant in the sidecar container could.
func (r *rig) call(p *corev1.Pod, request any, answer any) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	return holderCall(ctx, r.socket(p), request, answer)
}
