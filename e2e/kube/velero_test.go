//go:build kube

package kube

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/volume"
)

// startVelero runs a Velero server on this machine, and returns a function that runs its client.
func (s *space) startVelero(flags ...string) (velero func(args ...string) string) {
	t, plugins, namespace := s.t, s.t.TempDir(), s.name+"-server"
	program, err := binaries.BackupTool(t.Context(), os.Stderr)
	require.NoError(t, err)
	require.NoError(t, os.Symlink(program, filepath.Join(plugins, "files")))
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = []string{"KUBECONFIG=" + s.k.config, "VELERO_NAMESPACE=" + namespace, "HOME=" + t.TempDir(),
			// No cloud provider is configured. These keep the SDKs on this machine all the same.
			"AWS_EC2_METADATA_DISABLED=true", "GCE_METADATA_HOST=127.0.0.1:1", "MSI_ENDPOINT=http://127.0.0.1:1"}
		return cmd
	}
	velero = func(args ...string) string {
		out, err := command(args...).CombinedOutput()
		require.NoError(t, err, "velero %v: %s", args, out)
		return string(out)
	}
	s.kubectl("create", "namespace", namespace)
	s.deleteAfterTest("crd", "--selector=component=velero")
	s.deleteAfterTest("namespace", namespace)
	t.Cleanup(func() { // the server has exited, so it cannot remove the finalizer of a restore
		_, _ = s.k.run(context.WithoutCancel(t.Context()), "", "-n", namespace, "patch", "restores.velero.io", "r",
			"--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
	})
	// A restore reads the server's image from this Deployment.
	_, err = s.k.run(t.Context(), "", "-n", namespace, "create", "deployment", "velero", "--image=velero", "--replicas=0")
	require.NoError(t, err)
	velero("install", "--crds-only")
	velero("backup-location", "create", "default", "--default", "--provider=remora.dev/files", "--bucket=b", "--config=dir="+t.TempDir())
	server := command("server", "--plugin-dir="+plugins, "--metrics-address=127.0.0.1:0", "--profiler-address=127.0.0.1:0",
		"--log-level=error")
	server.Args = append(server.Args, flags...)
	server.Stdout, server.Stderr, server.WaitDelay = t.Output(), t.Output(), time.Second
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	s.until("the backup location", func() bool { return strings.Contains(velero("backup-location", "get"), "Available") })
	return velero
}

// TestVeleroRestore restores a deleted namespace with Velero. No pod may start on an empty volume,
// and each of the fixes that the events name must bring the data back.
func TestVeleroRestore(t *testing.T) {
	s := newFaultySpace(t)
	velero := s.startVelero()
	s.backedClass(newBackup(t), "")
	app := shell("app", "data", "trap exit TERM; sleep 1000000 & wait")
	s.applyBacked(statefulSet("undeleted", 1, app), s.name, "")
	s.applyBacked(statefulSet("restored", 1, app), s.name, "")
	s.apply(claimedStatefulSet("claimed", s.storageClass("backed", "parameters: {class: "+s.name+"}"), "1Gi", app))
	pods := []string{"undeleted-0", "restored-0", "claimed-0"}
	for _, pod := range pods {
		s.ready(pod)
		s.inPod(pod, "echo "+pod+" >/data/name; sync /data/name")
	}
	s.mustRemora("snapshot", "create", "nightly", "-l", "app")
	require.Contains(t, velero("backup", "create", "b", "--include-namespaces", s.name, "--wait"), "status: Completed")
	s.kubectl("delete", "namespace", s.name)
	require.Contains(t, velero("restore", "create", "r", "--from-backup", "b", "--wait"), "status: Completed")

	s.awaitEvent("undeleted-0", volume.ReasonRestoredWithoutData, "kubectl remora undelete")
	s.awaitEvent("data-claimed-0", volume.ReasonRestoredWithoutData, "remora.dev/from=@latest")
	s.kubectl("delete", "pod", "restored-0") // its successor has no label of Velero
	s.awaitEvent("restored-0", volume.ReasonRestoredWithoutData, "Volume data-restored-0 was restored")
	s.snapshotIn("nightly", v1alpha1.SnapshotStored)
	for _, pod := range pods {
		s.until(pod, func() bool { return s.pod(pod) != nil })
		require.Equal(t, corev1.PodPending, s.pod(pod).Status.Phase, pod)
	}

	s.mustRemora("undelete", "data-undeleted-0")
	s.kubectl("patch", "statefulset", "restored", "-p", `{"spec":{"template":{"metadata":{"annotations":{"data.remora.dev/from":"@latest"}}}}}`)
	s.kubectl("annotate", "pvc", "data-claimed-0", "remora.dev/from=@latest")
	s.kubectl(append([]string{"delete", "pod"}, pods...)...)
	for _, pod := range pods {
		s.ready(pod)
		require.Equal(t, pod+"\n", s.inPod(pod, "cat /data/name"))
	}
	s.inSync("data-restored-0", 3)
}

// TestVeleroSnapshots restores a deleted namespace from Velero's CSI snapshots. One claim has no pod.
// Deleting the backup must then empty the bucket.
func TestVeleroSnapshots(t *testing.T) {
	b, s, class := newSnapshotSpace(t)
	velero := s.startVelero("--features=EnableCSI")
	s.apply(claimedStatefulSet("db", class, "1Gi", idleContainer()))
	s.apply(claim("unused", class, "1Gi"))
	s.mount("unused")
	s.ready("db-0")
	sums := map[string]string{"db-0": s.writeRandom("db-0", "/data/file", 16), "unused": s.writeRandom("unused", "/data/file", 8)}
	s.kubectl("delete", "pod", "unused")
	require.Contains(t, velero("backup", "create", "b", "--include-namespaces", s.name, "--wait"), "status: Completed")
	s.kubectl("delete", "namespace", s.name)
	require.Contains(t, velero("restore", "create", "r", "--from-backup", "b", "--wait"), "status: Completed")
	s.mount("unused")
	for pod, sum := range sums {
		s.ready(pod)
		require.Equal(t, sum, s.readDirect(pod, "/data/file"), pod)
	}
	s.inSync(s.bound("data-db-0"), 3)
	velero("backup", "delete", "b", "--confirm")
	s.until("the snapshots to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
}
