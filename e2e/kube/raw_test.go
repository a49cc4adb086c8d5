//go:build kube

package kube

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// raw turns the claims of a manifest into raw devices, which its containers get at /data.
func raw(manifest string) string {
	return strings.NewReplacer("accessModes: [", "volumeMode: Block, accessModes: [",
		"volumeMounts: [{name: data, mountPath: /data}]", "volumeDevices: [{name: data, devicePath: /data}]").Replace(manifest)
}

// deviceUser is an idle container that fails if it starts with an empty device.
func deviceUser() string {
	return shell("app", "data", "[ $(blockdev --getsize64 /data) -gt 0 ] && exec tools wait")
}

// attach starts an idle pod with a raw claim. more holds extra spec fields, each followed by a comma.
func (s *space) attach(pod, claim, more string) *corev1.Pod {
	s.t.Helper()
	s.until("the pod to be admitted", func() bool { return s.tryApply(raw(barePod(pod, "", usesClaim(claim)+more, deviceUser()))) == nil })
	p := s.ready(pod)
	require.Zero(s.t, restarts(p, "app"))
	return p
}

// fillDevice writes 32 MiB of random data with the given options of dd, and returns their checksum.
func (s *space) fillDevice(pod, options string) string {
	return s.inPod(pod, "head -c 33554432 /dev/urandom >/tmp/data; dd if=/tmp/data of=/data bs=1M "+options+" 2>/dev/null; md5sum </tmp/data")
}

func (s *space) deviceSum(pod string) string {
	return s.inPod(pod, "set -o pipefail; dd if=/data bs=1M count=32 iflag=direct 2>/dev/null | md5sum")
}

func (s *space) deviceSize(pod string) (bytes int) {
	_, err := fmt.Sscan(s.inPod(pod, "blockdev --getsize64 /data"), &bytes)
	require.NoError(s.t, err)
	return bytes
}

// TestRawDevice follows a device through a sidecar kill, growth, a handover to a guest and a pod deletion, none
// of which is preceded by a flush.
func TestRawDevice(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.kubectl("apply", "--dry-run=server", "-f", filepath.Join(here.root, "examples", "raw-device.yaml"))
	s.apply(raw(claim("disk", "remora", "100M")))
	p := s.attach("owner", "disk", "")
	require.NotNil(t, p.Spec.InitContainers[0].StartupProbe)
	require.Equal(t, 100_003_840, s.deviceSize("owner"))
	require.Equal(t, s.inPod("owner", "head -c 33554432 /dev/zero | md5sum"), s.deviceSum("owner"), "nothing formats the device")
	sum := s.fillDevice("owner", "oflag=direct")
	s.restartSidecar("owner")
	s.attach("guest", "disk", "")
	s.expand("disk", "1Gi")
	require.Equal(t, 1<<30, s.deviceSize("guest"))
	s.kubectl("delete", "pod", "owner")
	require.Equal(t, sum, s.deviceSum("guest"))

	sum = s.fillDevice("guest", "")
	s.kubectl("delete", "pod", "guest", "--grace-period=60")
	s.attach("next", "disk", selectNode(otherThan(p.Spec.NodeName)[0]))
	require.Equal(t, sum, s.deviceSum("next"))
	s.inPod("next", "blkdiscard /data")
	require.EqualValues(t, 32<<20, s.tierOf("next").Block.Discarded)

	late := shell("app", "data", "trap 'sleep 0.3; echo farewell >/data; exit' TERM; echo started; sleep 1000 & wait")
	s.apply(raw(barePod("late", "", usesClaim("disk"), late)))
	s.ready("late")
	s.until("the trap", func() bool { return s.logs("late", "app") != "" })
	s.kubectl("delete", "pod", "late", "next", "--grace-period=30")
	s.attach("last", "disk", "")
	require.Equal(t, "farewell", s.inPod("last", "head -c 8 /data"), "the write of a guest that ended just after its owner")
	require.Empty(t, s.eventsOf(s.name, "DeviceLost"))
}

// TestRawSnapshots copies and reverts a device with cold data, and refuses copies between the volume modes.
func TestRawSnapshots(t *testing.T) {
	parallel(t)
	startSnapshotController(t)
	_, s := newColdSpace(t, "keepFor: 0s, evictAbove: 16Mi,")
	class := s.immediate("now", "")
	s = s.neighbor("app") // the deletion of its VolumeSnapshot needs the class and the bucket's Secret
	s.apply(raw(claim("source", class, "64Mi")))
	s.attach("source", "source", "")
	sum := s.fillDevice("source", "conv=fsync")
	s.awaitCold("source", 8<<20)
	s.volumeSnapshot("first", "source")
	s.mustRemora("snapshot", "create", "source", "--name", "named")
	s.apply(raw(fromClaim(claim("clone", class, "128Mi"), "source")))
	s.apply(raw(strings.Replace(fromSnapshot(claim("reader", class, "64Mi"), "first"), "ReadWriteOnce", "ReadOnlyMany", 1)))
	s.mustRemora("restore", "source@named", "--to", "restored")
	for _, name := range []string{"clone", "reader", "restored"} {
		s.attach(name, name, "")
		require.Equal(t, sum, s.deviceSum(name), name)
	}
	require.Equal(t, 128<<20, s.deviceSize("clone"))
	s.inPod("reader", "! echo x >/data")

	s.inPod("source", "dd if=/dev/zero of=/data bs=512 seek=3 count=9 oflag=direct")
	require.NotEqual(t, sum, s.deviceSum("source"))
	s.kubectl("delete", "pod", "source")
	s.mustRemora("snapshot", "revert", "source@named")
	s.attach("source", "source", "")
	require.Equal(t, sum, s.deviceSum("source"))

	s.apply(fromSnapshot(claim("as-files", class, "64Mi"), "first"))
	s.awaitEvent("as-files", "ProvisioningFailed", "recreate the claim with volumeMode: Block")
	s.apply(strings.Replace(claim("by-name", class, "64Mi"), "metadata: {", "metadata: {annotations: {remora.dev/from: source@named}, ", 1))
	s.apply(barePod("by-name", "", usesClaim("by-name"), idleContainer()))
	s.awaitEvent("by-name", "RestoreFailed", "the snapshot contains a raw device")
	s.apply(claim("files", class, "64Mi"))
	s.mount("files")
	s.apply(raw(fromClaim(claim("as-device", class, "64Mi"), "files")))
	s.awaitEvent("as-device", "ProvisioningFailed", "recreate the claim without volumeMode")
}

func TestRawDeviceAcrossNodes(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(raw(sharedAcrossNodes("disk", "remora-shared", "64Mi")))
	for _, node := range []string{"n1", "n2"} {
		s.attach(node, "disk", selectNode(node))
	}
	require.Equal(t, s.fillDevice("n1", "oflag=direct"), s.deviceSum("n2"))
	s.restartSidecar("n2")
	s.expand("disk", "128Mi")
	s.until("both devices to grow", func() bool { return s.deviceSize("n1")+s.deviceSize("n2") == 256<<20 })
	sum := s.fillDevice("n2", "")
	s.kubectl("delete", "pod", "n2", "--grace-period=60")
	require.Equal(t, sum, s.deviceSum("n1"))

	s.apply(barePod("mistake", "", usesClaim("disk"), idleContainer()))
	s.attach("reader", "disk, readOnly: true", "")
	require.Equal(t, sum, s.deviceSum("reader"))
	require.Equal(t, "1\n", s.inPod("reader", "blockdev --getro /data"))
	s.awaitEvent("mistake", "VolumeRefused", "in volumeDevices")
}

// TestLostRawDevice aborts the FUSE connections of a pod with a controller, and of two without.
func TestLostRawDevice(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(raw(claimedStatefulSet("db", "remora", "64Mi", deviceUser()) + "\n---\n" + claim("disk", "remora", "64Mi")))
	bare, managed := s.attach("bare", "disk", ""), s.ready("db-0")
	s.attach("guest", "disk", "")
	sums := map[string]string{}
	for _, p := range []*corev1.Pod{bare, managed} {
		sums[p.Name] = s.fillDevice(p.Name, "conv=fsync")
		// The device keeps the mount busy, so that only its connection ends.
		s.nodeShell(p.Spec.NodeName, fmt.Sprintf("cd /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish/*/.%s.disk && ! umount -f $PWD", p.UID))
	}
	for _, name := range []string{"bare", "guest"} {
		s.awaitEvent(name, "DeviceLost", "Flushed data is intact")
		require.Contains(t, s.inPod(name, "! dd if=/data of=/dev/null count=1 bs=1M iflag=direct 2>&1"), "Input/output error")
	}
	s.awaitDoctor("it has lost a raw device")
	s.podAfter(managed)
	require.Equal(t, sums["db-0"], s.deviceSum("db-0"))
	s.kubectl("delete", "pod", "bare", "guest")
	s.attach("again", "disk", "")
	require.Equal(t, sums["bare"], s.deviceSum("again"))
}
