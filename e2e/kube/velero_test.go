//go:build kube

package kube

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/volume"
)

// veleroServer is a Velero server that runs on this machine.
type veleroServer struct {
	*space  // the server's namespace
	program string
	stop    func()
}

// startVelero runs a Velero server on this machine, and returns a function that runs its client.
func (s *space) startVelero(flags ...string) (velero func(args ...string) string) {
	v := s.installVelero()
	v.run("backup-location", "create", "default", "--default", "--provider=remora.dev/files", "--bucket=b", "--config=dir="+s.t.TempDir())
	v.serve(flags...)
	return v.run
}

// installVelero creates the namespace and the CRDs of a server.
func (s *space) installVelero() *veleroServer {
	t := s.t
	program, err := binaries.BackupTool(t.Context(), os.Stderr)
	require.NoError(t, err)
	v := &veleroServer{space: &space{t: t, k: s.k, name: s.name + "-server"}, program: program}
	s.kubectl("create", "namespace", v.name)
	t.Cleanup(v.uninstall)
	// A restore reads the server's image from this Deployment.
	v.kubectl("create", "deployment", "velero", "--image="+veleroImage, "--replicas=0")
	v.run("install", "--crds-only")
	return v
}

// uninstall deletes the namespace and the CRDs. The server has exited, so it cannot remove its finalizers.
func (v *veleroServer) uninstall() {
	ctx := context.WithoutCancel(v.t.Context())
	if v.t.Failed() {
		work, _ := v.k.run(ctx, "", "-n", v.name, "get", "-o=wide", "datauploads,datadownloads")
		v.t.Log(work, v.k.state(ctx, v.name))
		if *keep {
			return
		}
	}
	_, _ = v.k.run(ctx, "", "-n", v.name, "delete", "daemonset", "--all") // it may not exist
	all, _ := v.k.run(ctx, "", "-n", v.name, "get", "restores.velero.io,datauploads,datadownloads,podvolumebackups,podvolumerestores", "-o=name")
	for object := range strings.FieldsSeq(all) {
		_, _ = v.k.run(ctx, "", "-n", v.name, "patch", object, "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
	}
	_, errNamespace := v.k.run(ctx, "", "delete", "namespace", v.name, "--timeout=3m")
	_, err := v.k.run(ctx, "", "delete", "crd", "--selector=component=velero", "--timeout=1m")
	require.NoError(v.t, errors.Join(errNamespace, err))
}

// No cloud provider is configured. These variables keep the SDKs on this machine all the same.
var noMetadataServers = []string{"AWS_EC2_METADATA_DISABLED=true", "GCE_METADATA_HOST=127.0.0.1:1", "MSI_ENDPOINT=http://127.0.0.1:1"}

func (v *veleroServer) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, v.program, args...)
	cmd.Env = append([]string{"KUBECONFIG=" + v.k.config, "VELERO_NAMESPACE=" + v.name, "HOME=" + v.t.TempDir()}, noMetadataServers...)
	return cmd
}

// run runs Velero's client.
func (v *veleroServer) run(args ...string) string {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.t.Context(), 2**waitTimeout)
	defer cancel()
	out, err := v.command(ctx, args...).CombinedOutput()
	require.NoError(v.t, err, "velero %v: %s", args, out)
	return string(out)
}

// serve starts the server, and waits until its backup location is available.
func (v *veleroServer) serve(flags ...string) {
	t, plugins := v.t, v.t.TempDir()
	require.NoError(t, os.Symlink(v.program, filepath.Join(plugins, "files")))
	ctx, cancel := context.WithCancel(t.Context())
	server := v.command(ctx, append([]string{"server", "--plugin-dir=" + plugins, "--metrics-address=127.0.0.1:0",
		"--profiler-address=127.0.0.1:0", "--log-level=error"}, flags...)...)
	server.Stdout, server.Stderr, server.WaitDelay = t.Output(), t.Output(), time.Second
	// The plugins are child processes, which do not exit when the server is killed.
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	server.Cancel = func() error { return syscall.Kill(-server.Process.Pid, syscall.SIGKILL) }
	require.NoError(t, server.Start())
	v.stop = sync.OnceFunc(func() {
		cancel()
		_ = server.Wait() // it was killed
	})
	t.Cleanup(v.stop)
	v.until("the backup location", func() bool { return strings.Contains(v.run("backup-location", "get"), "Available") })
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
	s.annotateNamespace(v1alpha1.AnnotationInheritSnapshots, "true")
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
