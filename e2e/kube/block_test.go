//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/volume"
)

func withFS(manifest, fs, size string) string {
	return strings.Replace(manifest, "data.remora.dev/size: 8Gi",
		"data.remora.dev/mode: block, data.remora.dev/fs: "+fs+", data.remora.dev/size: "+size, 1)
}

// TestBlockVolume checks that a writer on ext4 and on XFS sees no error while the sidecar and the
// node plugin are killed. The next pod must find a larger disk with all the data, including the
// last unsynced write.
func TestBlockVolume(t *testing.T) {
	const script = "trap 'echo farewell >/data/last; exit 0' TERM; while :; do sleep 0.2; done"
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			s := newSpace(t)
			manifest := strings.Replace(statefulSet("db", 1, busyWriter("data"), shell("sh", "data", script)),
				"terminationGracePeriodSeconds: 5", "terminationGracePeriodSeconds: 60", 1)
			inShell := func(script string) string { return s.kubectl("exec", "db-0", "-c", "sh", "--", "sh", "-ec", script) }
			s.apply(withFS(manifest, fs, "1Gi"))
			p := s.ready("db-0")
			s.waitForResume("db-0")
			require.Contains(t, inShell("cat /proc/mounts"), " /data "+fs+" rw,")
			require.Contains(t, inShell("stat -c '%a %g' /data"), "2777 1000")
			s.restartSidecar("db-0")

			system := &space{t: t, k: s.k, name: "remora-system"}
			plugin := system.ready(system.pluginOn(p.Spec.NodeName))
			system.killContainer(plugin, "node")
			s.until("the plugin's return", func() bool {
				return strings.Contains(s.logs("db-0", "remora"), "reconnected to the node plugin")
			})
			s.restartSidecar("db-0")
			require.Zero(t, restarts(s.ready("db-0"), "writer"), "the writer saw an error")

			s.apply(withFS(manifest, fs, "2Gi"))
			s.until("the next pod", func() bool { next := s.pod("db-0"); return next != nil && next.UID != p.UID })
			s.ready("db-0")
			require.Positive(t, s.waitForResume("db-0"))
			require.Contains(t, inShell("cat /data/last"), "farewell")
			inShell("[ $(stat -f -c %b /data) -gt 450000 ]")

			s.apply(manifest)
			s.until("the event that rejects a mode change", func() bool {
				out, err := s.try("get", "events", "--field-selector=reason=VolumeRefused")
				return err == nil && strings.Contains(out, "and cannot be converted")
			})
		})
	}
}

// TestApplicationOutlastsItsGracePeriod deletes the first pod of a block-backed claim. Its application
// ignores SIGTERM, so the sidecar must write the unsynced data back while the application still runs.
func TestApplicationOutlastsItsGracePeriod(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.class(s.name, "{replicas: 3, keepFor: 0s}")
	class := s.storageClass("block", "volumeBindingMode: WaitForFirstConsumer, parameters: {mode: block, class: "+s.name+"}")
	s.apply(claim("data", class, "1Gi"))
	s.apply(barePod("first", "", usesClaim("data"), shell("app", "data", "while :; do sleep 1; done")))
	p := s.ready("first")
	write := func(file string) string {
		return s.inPod("first", "dd if=/dev/urandom of="+file+" bs=1M count=32 2>/dev/null; md5sum <"+file)
	}
	sums := write("/data/before")
	s.kubectl("delete", "pod", "first", "--grace-period=3600", "--wait=false")
	sums += write("/data/after")
	overlapping := s.diskOperations("first", "sync") + 1
	s.until("the write-back", func() bool { return s.diskOperations("first", "sync") > overlapping })
	s.killContainer(p, "remora") // as the kubelet does after the grace period
	s.killContainer(p, "app")
	s.until("the pod to be deleted", func() bool { return s.pod("first") == nil })

	s.mount("data")
	require.Equal(t, sums, s.inPod("data", "md5sum </data/before; md5sum </data/after"))
}

// TestSidecarIsKilledBeforeTheWriteBack stops the sidecar of a pod with unsynced data, so that the kubelet
// must kill it. The next pod is already waiting, and must find that data.
func TestSidecarIsKilledBeforeTheWriteBack(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.class(s.name, "{"+witnessedRemotely+" keepFor: 0s}")
	class := s.storageClass("block", "volumeBindingMode: WaitForFirstConsumer, parameters: {mode: block, class: "+s.name+"}")
	s.apply(claim("data", class, "1Gi"))
	s.apply(raw(claim("disk", "remora", "64Mi")))
	pod := func(name, node string) string {
		const volumes = "volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: disk, persistentVolumeClaim: {claimName: disk}}],"
		return strings.Replace(barePod(name, "", volumes+selectNode(node), idleContainer()),
			"volumeMounts:", "volumeDevices: [{name: disk, devicePath: /disk}], volumeMounts:", 1)
	}
	s.apply(pod("pod-0", "n1"))
	// On n3, the mount of the file system is remote.
	for i, step := range []struct{ deletion, next string }{{"--force", "n3"}, {"--now", "n2"}, {"--force", "n2"}} {
		old, next := s.ready(fmt.Sprint("pod-", i)), fmt.Sprint("pod-", i+1)
		sums := s.inPod(old.Name, "head -c 16777216 /dev/urandom | tee /data/file /disk | md5sum")
		s.suspendSidecar(old)
		s.kubectl("delete", "pod", old.Name, step.deletion, "--wait=false")
		s.apply(pod(next, step.next))
		s.ready(next)
		require.Equal(t, sums+sums, s.inPod(next, "md5sum </data/file; head -c 16777216 /disk | md5sum"), "after %+v", step)
	}
	s.kubectl("delete", "pod", "pod-3")
	s.until("the disks to be released", func() bool {
		return !strings.Contains(s.kubectl("get", "volumes.remora.dev", "-o", "yaml"), volume.AnnotationMountedBy)
	})
	require.Empty(t, s.kubectl("get", "events", "--field-selector=reason=WriteBackFailed", "-o", "name"))
}

// TestWriteBackOverColdData makes the kubelet kill the sidecars of ext4 and XFS. Their dirty pages replace
// data that is only in the bucket, and exceed the limit for local data several times.
func TestWriteBackOverColdData(t *testing.T) {
	parallel(t)
	for _, kind := range coldKinds {
		if !kind.block {
			continue
		}
		t.Run(kind.name, func(t *testing.T) {
			parallel(t)
			_, s := newColdSpace(t, "evictAbove: 16Mi,")
			old, _ := s.startCold(kind)
			s.writeRandom(old.Name, "/data/cold", 48)
			s.awaitCold(old.Name, 32*mebibyte)
			const checksums = "md5sum /data/cold /data/new"
			sums := s.inPod(old.Name, `head -c 167772160 /dev/urandom >/data/new
				for i in $(seq 0 47); do echo $i | dd of=/data/cold bs=1M seek=$i conv=notrunc 2>/dev/null; done; `+checksums)
			s.suspendSidecar(old)
			s.kubectl("delete", "pod", old.Name, "--now", "--wait=false")
			s.until("the next pod", func() bool { next := s.pod(old.Name); return next != nil && next.UID != old.UID })
			s.ready(old.Name)
			require.Equal(t, sums, s.inPod(old.Name, checksums))
			require.Empty(t, s.kubectl("get", "events", "--field-selector=reason=WriteBackFailed", "-o", "name"))
		})
	}
}

// suspendSidecar stops the processes of a pod's sidecar with SIGSTOP.
func (s *space) suspendSidecar(p *corev1.Pod) {
	s.t.Helper()
	for _, process := range s.processes(p, "remora") {
		pid, _, _ := strings.Cut(process, " ")
		s.nodeShell(p.Spec.NodeName, "kill -STOP "+pid)
	}
}

// diskOperations returns how often a pod's sidecar has completed an operation on its disks.
func (s *space) diskOperations(pod, operation string) (total int) {
	s.t.Helper()
	metrics := s.kubectl("get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/"+pod+":9440/proxy/metrics")
	counts := regexp.MustCompile(`block_operation_duration_seconds_count{operation="` + operation + `".*} (\d+)`)
	for _, match := range counts.FindAllStringSubmatch(metrics, -1) {
		count, err := strconv.Atoi(match[1])
		require.NoError(s.t, err)
		total += count
	}
	return total
}

// TestBlockStorageClass checks that a claim of the shipped StorageClass for small files gets a file
// system of the kernel, and that its next pod finds the files.
func TestBlockStorageClass(t *testing.T) {
	s := newSpace(t)
	s.apply(claimedStatefulSet("build", "remora-block", "1Gi", idleContainer()))
	inShell := func(script string) string {
		s.ready("build-0")
		return s.kubectl("exec", "build-0", "-c", "app", "--", "sh", "-ec", script)
	}
	require.Contains(t, inShell("cat /proc/mounts"), " /data ext4 rw,")
	inShell("mkdir /data/tree; for i in $(seq 500); do echo $i >/data/tree/$i; done")
	s.kubectl("delete", "pod", "build-0")
	require.Equal(t, "125250", strings.TrimSpace(inShell("cat /data/tree/* | awk '{sum += $1} END {print sum}'")))
}

// TestBlockRepair checks that the sidecar keeps serving a corrupt disk, so that it can be repaired on the node.
func TestBlockRepair(t *testing.T) {
	for name, manifest := range map[string]string{
		"annotated": withFS(statefulSet("db", 1, idleContainer()), "ext4", "1Gi"),
		"claim":     claimedStatefulSet("db", "remora-block", "1Gi", idleContainer()),
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpace(t)
			s.apply(manifest)
			p := s.ready("db-0")
			s.kubectl("exec", "db-0", "-c", "app", "--", "sh", "-ec", "echo mine >/data/file; sync")
			// At the unmount, the kernel would rewrite the superblock, but not the root directory's inode.
			s.nodeShell(p.Spec.NodeName, fmt.Sprintf(`set -eu
				backing=$(echo /var/lib/kubelet/pods/%s/volumes/*/*/.mount.disk); mount=${backing%%/*}/mount
				fsfreeze -f $mount; fsfreeze -u $mount
				debugfs -w -R 'sif <2> mode 0100755' $backing/disk; sync $backing/disk`, p.UID))
			s.kubectl("delete", "pod", "db-0")

			var disk []string
			s.until("the advice to repair the disk", func() bool {
				logs, _ := s.tryLogs("db-0", "remora")
				disk = regexp.MustCompile("run `e2fsck -f ([^`]+)`").FindStringSubmatch(logs)
				return disk != nil
			})
			s.until("the kubelet's report", func() bool {
				out, _ := s.try("get", "events")
				return strings.Contains(out, "is Damaged")
			})
			p = s.pod("db-0")
			s.nodeShell(p.Spec.NodeName, "timeout 120 e2fsck -fy "+disk[1]+" || [ $? = 1 ]")
			require.Zero(t, restarts(s.pod("db-0"), "remora"))
			s.kubectl("delete", "pod", "db-0")
			s.ready("db-0")
			require.Contains(t, s.kubectl("exec", "db-0", "-c", "app", "--", "grep", "-r", "mine", "/data/lost+found"), ":mine")
		})
	}
}
