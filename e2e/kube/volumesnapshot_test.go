//go:build kube

package kube

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// snapshotController is the one snapshot-controller that concurrent tests share.
var snapshotController struct {
	sync.Mutex
	users int
	cmd   *exec.Cmd
}

// startSnapshotController installs the VolumeSnapshot CRDs and the default VolumeSnapshotClass, and runs
// Kubernetes' snapshot-controller on this machine. Call it before creating any namespace, because a
// namespace with VolumeSnapshots cannot be deleted without that controller.
func startSnapshotController(t *testing.T) {
	c := &snapshotController
	c.Lock()
	defer c.Unlock()
	if c.users == 0 {
		c.cmd = runSnapshotController(t)
	}
	c.users++
	t.Cleanup(func() {
		c.Lock()
		defer c.Unlock()
		if c.users--; c.users == 0 {
			_, _ = c.cmd.Process.Kill(), c.cmd.Wait()
		}
	})
}

func runSnapshotController(t *testing.T) *exec.Cmd {
	program, crds, err := binaries.Snapshotter(t.Context(), os.Stderr)
	require.NoError(t, err)
	s := &space{t: t, k: here, name: "default"}
	_, err = here.runProgram(t.Context(), here.kubectl, "", "apply", "--server-side", "-k", crds)
	require.NoError(t, err)
	s.until("the VolumeSnapshot CRDs", func() bool {
		_, err := s.try("apply", "-f", filepath.Join(here.root, "manifests", "volumesnapshotclass.yaml"),
			"-f", filepath.Join(here.root, "manifests", "volumegroupsnapshotclass.yaml"))
		return err == nil
	})
	// If its cache is stale after an API server outage, the controller leaves its finalizer on a
	// claim until the next resync.
	controller := exec.Command(program, "--kubeconfig="+here.config, "--kube-api-qps=50", "--retry-interval-max=5s",
		"--resync-period=1m")
	controller.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, controller.Start())
	return controller
}

// newSnapshotSpace returns a namespace, and a StorageClass whose VolumeClass has a bucket. The classes
// and the bucket outlive the namespace, whose deletion needs them.
func newSnapshotSpace(t *testing.T) (_ *backup, _ *space, storageClass string) {
	startSnapshotController(t)
	b, s := newBackup(t), newLocalSpace(t)
	s.backedClass(b, "keepFor: 0s,")
	storageClass = s.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	return b, s.neighbor("app"), storageClass
}

// volumeSnapshot takes a VolumeSnapshot, and waits until it is ready.
func (s *space) volumeSnapshot(name, claim string) {
	s.t.Helper()
	s.apply(volumeSnapshot(name, "persistentVolumeClaimName: "+claim))
	s.until("VolumeSnapshot "+name, func() bool {
		var o snapv1.VolumeSnapshot
		return s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, &o) == nil &&
			o.Status != nil && *cmp.Or(o.Status.ReadyToUse, new(false))
	})
}

func volumeSnapshot(name, source string) string {
	return fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s}, spec: {source: {%s}}}`, name, source)
}

func fromSnapshot(claim, name string) string {
	return withSpec(claim, "dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: "+name+"}")
}

func fromClaim(claim, name string) string {
	return withSpec(claim, "dataSource: {kind: PersistentVolumeClaim, name: "+name+"}")
}

func withSpec(manifest, field string) string {
	return strings.Replace(manifest, "spec: {", "spec: {"+field+", ", 1)
}

// immediate returns a StorageClass with the VolumeClass of newSnapshotSpace that binds without a pod.
func (s *space) immediate(suffix, moreParameters string) string {
	return s.storageClass(suffix, "parameters: {class: "+strings.TrimSuffix(s.name, "-app")+", "+moreParameters+"}")
}

// mount starts an idle pod that has the name of its claim.
func (s *space) mount(claim string) *corev1.Pod {
	s.t.Helper()
	s.until("the pod to be admitted", func() bool { return s.tryApply(barePod(claim, "", usesClaim(claim), idleContainer())) == nil })
	return s.ready(claim)
}

// TestVolumeSnapshots restores snapshots of a claim that is new, in use and unused. Their sources are
// deleted between the binding and the first mount, and the bucket ends up empty.
func TestVolumeSnapshots(t *testing.T) {
	parallel(t)
	b, s, _ := newSnapshotSpace(t)
	s.kubectl("apply", "--dry-run=server", "-f", filepath.Join(here.root, "examples", "clone.yaml"))
	class := s.immediate("now", "")
	s.apply(claim("source", class, "1Gi"))
	s.bound("source")
	s.volumeSnapshot("new", "source")
	s.mount("source")
	first := s.writeRandom("source", "/data/file", 24)
	s.volumeSnapshot("used", "source")
	second := s.inPod("source", "echo unsynced >>/data/file; md5sum </data/file")
	s.kubectl("delete", "pod", "source")
	s.volumeSnapshot("unused", "source")
	out, err := s.remora("snapshot", "delete", "source@used")
	require.Contains(t, fmt.Sprint(out, err), "a VolumeSnapshotContent uses it")

	for _, name := range []string{"new", "used", "unused"} {
		s.apply(fromSnapshot(claim(name, class, "2Gi"), name))
	}
	s.bound("unused")
	s.apply(fromClaim(claim("chained", class, "2Gi"), "unused"))
	for _, name := range []string{"new", "used", "chained"} {
		s.bound(name)
	}
	s.kubectl("delete", "volumesnapshot", "--all", "--timeout=2m")
	s.kubectl("delete", "pvc", "source", "unused", "--timeout=2m")

	s.mount("new")
	require.Empty(t, s.inPod("new", "ls /data"))
	for name, want := range map[string]string{"used": first, "chained": second} {
		s.mount(name)
		require.Equal(t, want, s.readDirect(name, "/data/file"), name)
		require.Contains(t, s.logs(name, "remora"), "lazy=true")
		require.Equal(t, 2048, s.mebibytes(name, "app"))
	}
	s.until("the snapshots to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
	require.Equal(t, first, s.readDirect("used", "/data/file"))
	s.requireSameReplicas(s.bound("used"))
	s.awaitEvent(s.bound("used"), "ColdDataRecalled", "no longer depends on the bucket")
}

// TestImportedSnapshot does what backup tools do. It retains the content of a VolumeSnapshot, deletes
// the namespace and all snapshot objects, and restores from a new content with the recorded handle.
func TestImportedSnapshot(t *testing.T) {
	parallel(t)
	b, s, class := newSnapshotSpace(t)
	s.apply(claim("data", class, "1Gi"))
	s.mount("data")
	sum := s.writeRandom("data", "/data/file", 8)
	s.volumeSnapshot("backup", "data")
	content := "volumesnapshotcontent/" + s.kubectl("get", "volumesnapshot/backup", "-o=jsonpath={.status.boundVolumeSnapshotContentName}")
	handle := s.kubectl("patch", content, "--type=merge", "-p", `{"spec":{"deletionPolicy":"Retain"}}`, "-o=jsonpath={.status.snapshotHandle}")
	s.kubectl("delete", "volumesnapshot/backup", content, "--timeout=2m")
	s.deleteNamespace()

	s.createNamespace()
	s.apply(fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotContent, metadata: {name: %s}, spec: {
driver: csi.remora.dev, deletionPolicy: Delete, source: {snapshotHandle: %q}, volumeSnapshotRef: {namespace: %[1]s, name: backup}}}`,
		s.name, handle))
	s.apply(volumeSnapshot("backup", "volumeSnapshotContentName: "+s.name))
	s.apply(fromSnapshot(claim("data", class, "1Gi"), "backup"))
	s.mount("data")
	require.Equal(t, sum, s.readDirect("data", "/data/file"))
	s.kubectl("delete", "volumesnapshot/backup", "--timeout=2m")
	s.until("the snapshot to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
}

// TestFreshCloneMoves replaces the pod of a clone during the download with one that needs another node.
func TestFreshCloneMoves(t *testing.T) {
	parallel(t)
	b, s, class := newSnapshotSpace(t)
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 128)
	b.packDelay.Store(int64(3 * time.Second))
	s.apply(fromClaim(claim("clone", class, "1Gi"), "source"))
	elsewhere := otherThan(s.mount("clone").Spec.NodeName)[0]
	s.inPod("clone", "echo new >/data/new; sync")
	s.kubectl("delete", "pod", "clone")
	s.apply(barePod("clone", "", usesClaim("clone")+selectNode(elsewhere), idleContainer()))
	s.ready("clone")
	require.False(t, s.object(s.bound("clone")).Status.Independent, "the pod must not wait for the download")
	b.packDelay.Store(0)
	require.Equal(t, sum, s.readDirect("clone", "/data/file"))
	require.Contains(t, s.inPod("clone", "cat /data/new"), "new")
}

// TestBadDataSources checks that each mistake leaves its claim unbound, with an event that names it.
func TestBadDataSources(t *testing.T) {
	parallel(t)
	_, s, _ := newSnapshotSpace(t)
	class, block, plain := s.immediate("now", ""), s.immediate("block", "mode: block"), s.storageClass("plain", "")
	s.apply(claim("source", class, "2Gi"))
	s.mount("source")
	s.volumeSnapshot("good", "source")
	s.apply(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotContent, metadata: {name: ` + s.name + `}, spec: {
driver: other.example, deletionPolicy: Retain, source: {snapshotHandle: x}, volumeSnapshotRef: {namespace: ` + s.name + `, name: foreign}}}`)
	s.deleteAfterTest("volumesnapshotcontent", s.name)
	s.apply(volumeSnapshot("foreign", "volumeSnapshotContentName: "+s.name))
	cases := []struct{ name, manifest, text string }{
		{"small-clone", fromClaim(claim("small-clone", class, "1Gi"), "source"), "at least 2Gi"},
		{"small-restore", fromSnapshot(claim("small-restore", class, "1Gi"), "good"), "at least 2Gi"},
		{"block-clone", fromClaim(claim("block-clone", block, "2Gi"), "source"), "the claim has mode block"},
		{"block-restore", fromSnapshot(claim("block-restore", block, "2Gi"), "good"), "the claim has mode block"},
		{"no-bucket", fromSnapshot(claim("no-bucket", plain, "2Gi"), "good"), "has no bucket"},
		{"no-claim", fromClaim(claim("no-claim", class, "2Gi"), "typo"), "does not exist"},
		{"no-snapshot", fromSnapshot(claim("no-snapshot", class, "2Gi"), "typo"), "does not exist"},
		{"foreign", fromSnapshot(claim("foreign", class, "2Gi"), "foreign"), "belongs to the driver other.example"},
		{"no-group", withSpec(claim("no-group", class, "2Gi"), "dataSource: {kind: VolumeSnapshot, name: good}"), "discarded"},
		{"no-gate", withSpec(claim("no-gate", class, "2Gi"), "dataSourceRef: {kind: PersistentVolumeClaim, name: a, namespace: b}"), "discarded"},
	}
	for _, c := range cases {
		s.apply(c.manifest)
	}
	for _, c := range cases {
		s.awaitEvent(c.name, "ProvisioningFailed", c.text)
		require.Empty(t, s.claim(c.name).Spec.VolumeName, c.name)
	}
	s.apply(claim("plain", plain, "1Gi"))
	s.bound("plain")
	s.apply(volumeSnapshot("plain", "persistentVolumeClaimName: plain"))
	s.awaitEvent("plain", "SnapshotFailed", "has no bucket")
}
