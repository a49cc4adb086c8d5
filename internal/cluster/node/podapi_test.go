package node_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

func holderCall(ctx context.Context, socket string, request, answer any) error {
	return holder.Call(ctx, socket, request, answer)
}

// TestPodAPI checks that arbitrary requests on a pod's socket give access only to that pod's
// volumes.
func TestPodAPI(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	victim := r.api.pod("default", "db-1", "n1", []string{"data"}, nil)
	r.publishAll(p)
	r.publishAll(victim)
	api := podsocket.Client{Socket: r.socket(p)}
	ctx := t.Context()

	got, err := api.Pod(ctx)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"data": "data-db-0"}, got.Names)
	v, err := api.Get(ctx, "data-db-0")
	require.NoError(t, err)
	for _, name := range []string{"data-db-1", "../default/data-db-1", "", "data-db-0/../data-db-1"} {
		_, err = api.Get(ctx, name)
		require.ErrorIs(t, err, podsocket.ErrRefused, name)
		_, err = api.Key(ctx, name)
		require.ErrorIs(t, err, podsocket.ErrRefused, name)
		other := v
		other.Name = name
		_, err = api.Update(ctx, other)
		require.ErrorIs(t, err, podsocket.ErrRefused, name)
	}

	member := []v1alpha1.Member{{Replica: "00000000000000ab", Node: "n1", Disk: v.AssignedDisk, Role: v1alpha1.RoleVoter}}
	born := func(change func(*v1alpha1.Volume)) v1alpha1.Volume {
		n := v.Clone()
		n.Members, n.Phase = append([]v1alpha1.Member(nil), member...), v1alpha1.VolumeBootstrapping
		change(&n)
		return n
	}
	for what, now := range map[string]v1alpha1.Volume{
		"another pod's directory":  born(func(n *v1alpha1.Volume) { n.Members[0].Disk = "disk-1" }),
		"path traversal":           born(func(n *v1alpha1.Volume) { n.Members[0].Disk = "../kube-system/disk-0" }),
		"another node":             born(func(n *v1alpha1.Volume) { n.Members[0].Node = "n2" }),
		"two members":              born(func(n *v1alpha1.Volume) { n.Members = append(n.Members, n.Members[0]) }),
		"invalid replica ID":       born(func(n *v1alpha1.Volume) { n.Members[0].Replica = "x" }),
		"another UID":              born(func(n *v1alpha1.Volume) { n.UID = "x" }),
		"another class":            born(func(n *v1alpha1.Volume) { n.Class = "gold" }),
		"another owner":            born(func(n *v1alpha1.Volume) { n.OwnerUID = string(victim.UID) }),
		"another assigned disk":    born(func(n *v1alpha1.Volume) { n.AssignedDisk = "disk-1" }),
		"larger than was admitted": born(func(n *v1alpha1.Volume) { n.Size = 1 << 40 }),
		"skipped epochs":           born(func(n *v1alpha1.Volume) { n.Epoch = 100 }),
		"ready at once":            born(func(n *v1alpha1.Volume) { n.Phase = v1alpha1.VolumeReady }),
		"more replicas":            born(func(n *v1alpha1.Volume) { n.Replicas = 3 }),
	} {
		_, err = api.Update(ctx, now)
		require.ErrorIs(t, err, podsocket.ErrRefused, what)
	}
	_, err = api.Update(ctx, born(func(n *v1alpha1.Volume) { n.Size = 1 << 20 }))
	require.ErrorIs(t, err, authority.ErrConflict, "a sidecar that has missed an expansion must read the Volume again")
	key, err := api.Key(ctx, "data-db-0")
	require.NoError(t, err)
	again, err := api.Key(ctx, "data-db-0")
	require.NoError(t, err)
	require.Equal(t, key, again)

	now, err := api.Update(ctx, born(func(n *v1alpha1.Volume) { n.KeyID = "abc" }))
	require.NoError(t, err)
	_, err = api.Update(ctx, born(func(*v1alpha1.Volume) {}))
	require.ErrorIs(t, err, authority.ErrConflict, "a stale generation conflicts")
	now.Members[0].Disk = "disk-1"
	_, err = api.Update(ctx, now)
	require.ErrorIs(t, err, podsocket.ErrRefused, "members cannot be changed")
	require.NoError(t, os.Remove(filepath.Join(r.cfg.Root, ".keys", v.Namespace, v.UID)))
	_, err = api.Key(ctx, "data-db-0")
	require.ErrorContains(t, err, "restore the key's Secret", "a volume that has a key never gets another")

	require.ErrorContains(t, r.call(p, map[string]any{"op": "attach", "volume": "logs"}, &struct{}{}), `unknown volume "logs"`)
	require.ErrorContains(t, r.call(p, map[string]any{"op": "format"}, &struct{}{}), `unknown op "format"`)

	// Once another pod owns the Volume, requests on the old pod's socket are refused.
	o := r.api.volume("default", "data-db-0")
	o.Status.OwnerUID, o.Status.OwnerPod = "another", "db-0"
	r.api.put(volumePath("default", "data-db-0"), o)
	_, err = api.Get(ctx, "data-db-0")
	require.ErrorContains(t, err, "now belongs to pod db-0 (another)")
}

// TestInvalidDescriptorOffers checks that the plugin rejects anything but a valid FUSE descriptor
// from a sidecar.
func TestInvalidDescriptorOffers(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	require.NoError(t, s.Process.Signal(unix.SIGSTOP))
	r.plugin.kill()
	r.start()
	null, err := os.Open("/dev/null")
	require.NoError(t, err)
	defer null.Close()
	offer := `{"op":"offer","volume":"data","session":"1","init":"AA==","reply":"AA=="}` + "\n"
	require.Contains(t, r.send(p, offer, int(null.Fd())), "does not refer to /dev/fuse")
	require.Contains(t, r.send(p, offer, -1), "no file descriptor was sent")
	require.Contains(t, r.send(p, strings.Replace(offer, `"session":"1"`, `"session":"x"`, 1), int(null.Fd())), "is not a number")
	require.Contains(t, r.send(p, strings.Replace(offer, "data", "logs", 1), int(null.Fd())), "unknown volume")
	// A rejected client that stays connected must not block the real sidecar.
	stays, err := holder.Dial(t.Context(), r.socket(p))
	require.NoError(t, err)
	defer stays.Close()
	_, _, err = stays.WriteMsgUnix([]byte(offer), unix.UnixRights(int(null.Fd())), nil)
	require.NoError(t, err)
	_, err = stays.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, s.Process.Signal(unix.SIGCONT))
	r.serves(p, 1)
	writer.progress()
	writer.finish()
}

// send sends a line and a descriptor to a pod's socket, and returns the response.
func (r *rig) send(p *corev1.Pod, line string, fd int) string {
	r.t.Helper()
	conn, err := holder.Dial(r.t.Context(), r.socket(p))
	require.NoError(r.t, err)
	defer conn.Close()
	var rights []byte
	if fd >= 0 {
		rights = unix.UnixRights(fd)
	}
	_, _, err = conn.WriteMsgUnix([]byte(line), rights, nil)
	require.NoError(r.t, err)
	b := make([]byte, 4096)
	n, err := conn.Read(b)
	require.NoError(r.t, err)
	return string(b[:n])
}

// TestPodSeesOnlyItsOwnDirectories checks that a pod sees only its own socket and disk directory,
// and can write only to that directory.
func TestPodSeesOnlyItsOwnDirectories(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	other := r.api.pod("default", "db-1", "n1", []string{"data"}, nil)
	r.publishAll(p)
	r.publishAll(other)
	disks := r.target(other, "remora-disks")
	require.ElementsMatch(t, []string{"run", "disk-1"}, names(t, disks))
	require.Equal(t, []string{"node.sock"}, names(t, filepath.Join(disks, "run")))
	require.ErrorIs(t, os.Mkdir(filepath.Join(disks, "x"), 0o700), unix.EROFS)
	require.ErrorIs(t, os.WriteFile(filepath.Join(disks, "run", "x"), nil, 0o600), unix.EROFS)
	require.ErrorIs(t, os.Remove(filepath.Join(disks, "run", "node.sock")), unix.EROFS)
	var st unix.Stat_t
	require.NoError(t, unix.Stat(filepath.Join(disks, "disk-1"), &st))
	require.Equal(t, [3]uint32{65534, 65534, unix.S_IFDIR | 0o700}, [3]uint32{st.Uid, st.Gid, st.Mode})
	require.NoError(t, unix.Stat(filepath.Join(disks, "run", "node.sock"), &st))
	require.Equal(t, [2]uint32{65534, unix.S_IFSOCK | 0o600}, [2]uint32{st.Uid, st.Mode})
}
