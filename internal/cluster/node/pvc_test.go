package node_test

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// The claim "web" of these tests is bound to this PersistentVolume, whose Volume has the same name.
const pvName = "pvc-1.example"

// boundClaim holds the objects of a claim, which a test may change before they are stored.
type boundClaim struct {
	claim  *corev1.PersistentVolumeClaim
	pv     *corev1.PersistentVolume
	volume *v1alpha1.VolumeObject
}

func (r *rig) provision(change func(boundClaim)) {
	c := &corev1.PersistentVolumeClaim{Namespace: "default", Name: "web", UID: uuid.NewUUID()}
	c.Spec.VolumeName = pvName
	o := volume.NewObject("default", pvName, "default", 1<<30, 1)
	o.UID, o.Spec.Claim, o.Labels = uuid.NewUUID(), c.Name, map[string]string{pvc.LabelUID: string(c.UID)}
	b := boundClaim{c, pvc.NewPersistentVolume(pvName, o, c, corev1.PersistentVolumeReclaimDelete), o}
	if change != nil {
		change(b)
	}
	r.api.put("/api/v1/namespaces/default/persistentvolumeclaims/web", c)
	r.api.put("/api/v1/persistentvolumes/"+pvName, b.pv)
	r.api.put(volumePath(o.Namespace, o.Name), o)
}

func (r *rig) claimPod(name, on string) *corev1.Pod {
	return r.api.pod("default", name, on, nil, func(p *corev1.Pod) {
		p.Spec.InitContainers[0].Args = append(p.Spec.InitContainers[0].Args, "--claims")
		p.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}}
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: "data",
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "web"}})
	})
}

func (r *rig) publishClaim(p *corev1.Pod) error {
	conn, err := grpc.NewClient("passthrough:///csi", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return holder.Dial(ctx, filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/pvc.sock"))
		}))
	require.NoError(r.t, err)
	defer conn.Close()
	target := r.target(p, pvName)
	require.NoError(r.t, os.MkdirAll(filepath.Dir(target), 0o755))
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	request := publishRequest(target, p, map[string]string{"csi.storage.k8s.io/ephemeral": "false"})
	if filepath.Base(target) == string(p.UID) {
		request.VolumeCapability.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
	}
	_, err = csi.NewNodeClient(conn).NodePublishVolume(ctx, request, grpc.WaitForReady(true))
	return err
}

// startClaimPod publishes a pod's volumes with retries, as the kubelet does, and starts its sidecar.
func (r *rig) startClaimPod(p *corev1.Pod) *process {
	r.t.Helper()
	require.NoError(r.t, r.publishDisks(p))
	r.eventually("the claim is published", func() bool { return r.publishClaim(p) == nil })
	socket := "unix:" + r.socket(p)
	cfg, err := json.Marshal(sidecar.Config{Mode: "node", Pod: p.Name, Namespace: p.Namespace, PodUID: string(p.UID), Claims: true,
		Node: r.cfg.Node, Disks: r.target(p, "remora-disks"), Authority: socket, Keys: socket, Holder: socket, SegmentBytes: 1 << 20})
	require.NoError(r.t, err)
	return r.run(roleSidecar, node.SidecarUID, string(cfg))
}

func (r *rig) terminate(p *corev1.Pod) {
	p.DeletionTimestamp = new(metav1.Now())
	r.api.put(podPath(p.Namespace, p.Name), p)
}

func TestAClaimGetsOnlyItsOwnVolume(t *testing.T) {
	r := newRig(t, nil)
	r.api.optIn("other")
	for want, change := range map[string]func(boundClaim){
		"which does not exist":            func(b boundClaim) { b.volume.Name = "another" },
		"refusing to start with an empty": func(b boundClaim) { b.volume.UID = uuid.NewUUID() },
		"names a Volume of namespace other": func(b boundClaim) {
			b.volume.Namespace = "other"
			b.pv.Spec.CSI.VolumeHandle = pvc.HandleOf(b.volume).String()
		},
		"invalid volumeHandle":         func(b boundClaim) { b.pv.Spec.CSI.VolumeHandle = "../x" },
		"does not belong to claim web": func(b boundClaim) { b.volume.Labels = nil },
		"another volumeMode":           func(b boundClaim) { b.volume.Spec.FS = v1alpha1.FSNone },
		"in volumeDevices":             asDevice,
		"is not bound yet":             func(b boundClaim) { b.pv.Spec.ClaimRef.UID = "earlier" },
		"is being deleted":             func(b boundClaim) { b.volume.DeletionTimestamp = new(metav1.Now()) },
	} {
		r.api.remove(volumePath("default", pvName))
		r.provision(change)
		require.ErrorContains(t, r.publishClaim(r.claimPod("p", "n1")), want)
		require.Empty(t, r.mounts(), want)
	}
}

func TestAClaimNeedsASidecar(t *testing.T) {
	r := newRig(t, nil)
	r.provision(nil)
	plain := r.claimPod("plain", "n1")
	plain.Spec.InitContainers, plain.Spec.Volumes = nil, plain.Spec.Volumes[1:]
	r.api.put(podPath("default", "plain"), plain)
	require.ErrorContains(t, r.publishClaim(plain), "has no sidecar")
	require.ErrorContains(t, r.publishClaim(r.api.pod("default", "db-0", "n1", []string{"logs"}, nil)), "was not injected for")
	require.Empty(t, r.mounts())
	r.eventually("the event", func() bool { return contains(r.api.reasons("plain"), "NotInjected") })
}

func TestAClaimInUseIsRefused(t *testing.T) {
	r := newRig(t, nil)
	other := r.claimPod("other", "n2")
	for name, change := range map[string]func(boundClaim){
		"owner on another node": func(b boundClaim) {
			b.volume.Status.OwnerPod, b.volume.Status.OwnerUID, b.volume.Status.OwnerNode = other.Name, string(other.UID), "n2"
		},
		"guest on another node": func(b boundClaim) {
			b.volume.Status.OwnerPod, b.volume.Status.OwnerUID, b.volume.Status.OwnerNode = "ended", "ended", "n2"
			b.volume.Status.Guests = []v1alpha1.Guest{{Pod: other.Name, UID: string(other.UID)}}
		},
	} {
		r.provision(change)
		require.ErrorContains(t, r.publishClaim(r.claimPod("p", "n1")), "claim web is in use by pod other on node n2", name)
	}
	r.provision(func(b boundClaim) {
		b.claim.Spec.AccessModes = append(b.claim.Spec.AccessModes, corev1.ReadWriteOncePod)
	})
	require.NoError(t, r.publishClaim(r.claimPod("first", "n1")))
	require.ErrorContains(t, r.publishClaim(r.claimPod("second", "n1")), "starts after the other is deleted")
}

// TestARolloutGivesAClaimOneWriter starts a pod of a Deployment beside the pod of its previous revision.
func TestARolloutGivesAClaimOneWriter(t *testing.T) {
	for name, c := range map[string]struct {
		workload       string
		replicas       int32
		mode           corev1.PersistentVolumeAccessMode
		readOnly, wait bool
	}{
		"one replica":      {workload: "web", replicas: 1, mode: corev1.ReadWriteOnce, wait: true},
		"two replicas":     {workload: "web", replicas: 2, mode: corev1.ReadWriteOnce},
		"another workload": {workload: "backup", replicas: 1, mode: corev1.ReadWriteOnce},
		"a reader":         {workload: "web", replicas: 1, mode: corev1.ReadWriteOnce, readOnly: true},
		"ReadWriteMany":    {workload: "web", replicas: 1, mode: corev1.ReadWriteMany},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			r.provision(func(b boundClaim) { b.claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{c.mode} })
			podOf := func(workload, hash string, readOnly bool) *corev1.Pod {
				set := workload + "-" + hash
				owner := func(kind, name string) []metav1.OwnerReference {
					return []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: name, Controller: new(true)}}
				}
				r.api.put("/apis/apps/v1/namespaces/default/deployments/"+workload,
					&appsv1.Deployment{Spec: appsv1.DeploymentSpec{Replicas: &c.replicas}})
				r.api.put("/apis/apps/v1/namespaces/default/replicasets/"+set,
					&appsv1.ReplicaSet{OwnerReferences: owner("Deployment", workload)})
				p := r.claimPod(set+"-x", "n1")
				p.Labels, p.OwnerReferences = map[string]string{"pod-template-hash": hash}, owner("ReplicaSet", set)
				p.Spec.Containers[0].VolumeMounts[0].ReadOnly = readOnly
				r.api.put(podPath(p.Namespace, p.Name), p)
				return p
			}
			r.startClaimPod(podOf("web", "old", false))
			next := podOf(c.workload, "new", c.readOnly)
			if c.wait {
				require.ErrorContains(t, r.publishClaim(next), "in use by pod web-old-x on node n1; this pod replaces that pod")
				r.api.remove(podPath("default", "web-old-x"))
			}
			r.eventually("the claim is published", func() bool { return r.publishClaim(next) == nil })
		})
	}
}

// TestAGuestTakesOver has a guest write without errors while its owner ends, while the plugin
// restarts, and while another guest comes and goes.
func TestAGuestTakesOver(t *testing.T) {
	for _, fs := range []string{"", "ext4"} {
		t.Run("fs="+fs, func(t *testing.T) {
			longtest.Skip(t)
			r := newRig(t, nil)
			r.provision(func(b boundClaim) { b.volume.Spec.FS = fs })
			first, second, third := r.claimPod("first", "n1"), r.claimPod("second", "n1"), r.claimPod("third", "n1")
			owner := r.startClaimPod(first)
			r.startClaimPod(second)
			writer := r.program(filepath.Join(r.target(second, pvName), "log"))
			require.Equal(t, "first", r.api.volume("default", pvName).Status.OwnerPod)

			r.plugin.kill()
			r.start()
			r.startClaimPod(third).kill()
			r.unpublish(third, pvName, "remora-disks")
			r.api.remove(podPath("default", "third"))
			writer.progress()

			r.terminate(first)
			owner.end(syscall.SIGTERM)
			r.eventually("the handover", func() bool { return r.metric("remora_node_handovers_total") == 1 })
			r.unpublish(first, pvName, "remora-disks")
			r.eventually("the guest serves", func() bool { return r.metric("remora_node_unserved_mounts") == 0 })
			writer.progress()
			writer.finish()
			st := r.api.volume("default", pvName).Status
			require.Equal(t, "second", st.OwnerPod)
			require.Empty(t, st.Guests)
			r.unpublish(second, pvName, "remora-disks")
			require.Empty(t, r.mounts())
		})
	}
}

func TestAnUnpublishWaitsForTheHandover(t *testing.T) {
	r := newRig(t, nil)
	r.provision(nil)
	first, second := r.claimPod("first", "n1"), r.claimPod("second", "n1")
	owner := r.startClaimPod(first)
	r.startClaimPod(second)
	writer := r.program(filepath.Join(r.target(second, pvName), "log"))
	r.api.setUnavailable(true)
	owner.kill()
	_, err := r.driver.NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{TargetPath: r.target(first, pvName)})
	require.ErrorContains(t, err, "hand the volume over")
	r.api.setUnavailable(false)
	r.unpublish(first, pvName, "remora-disks")
	writer.finish()
}

func TestAGuestOfAnOwnerThatNeverStartedBecomesTheOwner(t *testing.T) {
	r := newRig(t, nil)
	r.provision(nil)
	first, second := r.claimPod("first", "n1"), r.claimPod("second", "n1")
	require.NoError(t, r.publishClaim(first))
	require.NoError(t, r.publishDisks(second))
	require.ErrorContains(t, r.publishClaim(second), "waiting for the sidecar")
	r.api.remove(podPath("default", "first"))
	r.unpublish(first, pvName)
	r.startClaimPod(second)
	r.program(filepath.Join(r.target(second, pvName), "log")).finish()
}

// The kubelet may keep retrying the guest's publish call, and never make the owner's.
func TestAGuestOvertakesAnOwnerWithoutAMount(t *testing.T) {
	r := newRig(t, nil)
	r.provision(nil)
	first, second := r.claimPod("first", "n1"), r.claimPod("second", "n1")
	require.NoError(t, r.publishDisks(first))
	require.NoError(t, r.publishDisks(second))
	require.NoError(t, r.publishClaim(second))
	st := r.api.volume("default", pvName).Status
	require.Equal(t, "second", st.OwnerPod)
	require.Equal(t, []v1alpha1.Guest{{Pod: "first", UID: string(first.UID)}}, st.Guests)
	require.ErrorContains(t, r.publishClaim(first), "waiting for the sidecar", "the ownership does not go back")

	owner := r.startClaimPod(second)
	r.startClaimPod(first)
	writer := r.program(filepath.Join(r.target(first, pvName), "log"))
	r.terminate(second)
	owner.end(syscall.SIGTERM)
	r.unpublish(second, pvName, "remora-disks")
	writer.progress()
	writer.finish()
	require.Equal(t, "first", r.api.volume("default", pvName).Status.OwnerPod)
}

func TestAGuestFollowsARemount(t *testing.T) {
	r := newRig(t, nil)
	r.provision(nil)
	first, second := r.claimPod("first", "n1"), r.claimPod("second", "n1")
	owner := r.startClaimPod(first)
	r.startClaimPod(second)
	r.plugin.kill()
	owner.kill() // closes the FUSE connection
	r.start()
	r.startClaimPod(first)
	r.eventually("the event", func() bool { return contains(r.api.reasons("second"), "VolumeMountedAnew") })
	r.program(filepath.Join(r.target(second, pvName), "log")).finish()
}
