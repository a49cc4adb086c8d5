//go:build kube

package kube

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/backoff"
)

// fioVerifies writes and verifies the second half of a device, with another seed in each pass.
const fioVerifies = `set -e; trap exit TERM; for pass in $(seq 1000000); do
fio --name=verify --filename=/data --offset=32m --size=32m --io_size=8m --rw=randwrite --bsrange=512-128k --direct=1 --ioengine=libaio \
--iodepth=16 --fsync=32 --verify=crc32c --verify_fatal=1 --verify_state_save=0 --randseed=$pass --output=/tmp/report --rate=8m
echo verified; done`

// TestRawDeviceUnderFaults runs fio through sidecar kills, a plugin kill and an upgrade, and then cuts the power of
// all nodes.
func TestRawDeviceUnderFaults(t *testing.T) {
	s := newFaultySpace(t)
	s.loadFio()
	s.apply(raw(claimedStatefulSet("db", "remora", "64Mi", strings.Replace(shell("app", "data", fioVerifies), toolsImage, fioImage, 1))))
	p, volume := s.ready("db-0"), s.bound("data-db-0")
	s.inSync(volume, 3)
	passes := func() int { return strings.Count(s.logOnNode(p, "app"), "verified") }
	advance := func() {
		before := passes()
		s.until("a pass of fio", func() bool {
			require.Zero(t, restarts(s.pod("db-0"), "app"), s.logOnNode(p, "app"))
			return passes() > before
		})
	}
	for range *kills {
		s.restartSidecar("db-0")
		advance()
	}
	reconnected := func(times int) {
		s.until("the plugin's return", func() bool { return strings.Count(s.logs("db-0", "remora"), "reconnected to the node plugin") >= times })
		advance()
	}
	system := &space{t: t, k: s.k, name: "remora-system"}
	system.killContainer(system.ready(system.pluginOn(p.Spec.NodeName)), "node")
	reconnected(1)

	s.reinstallAfterTest()
	u := newOperator(s)
	u.useKustomization(nextImage())
	u.step("1. Upgrade the CRDs and system components", "-k .").run()
	u.step("1. Upgrade the CRDs and system components", "rollout status").run()
	reconnected(2)
	before := restarts(s.pod("db-0"), "remora")
	s.until("the new webhook", func() bool { _, err := s.try("set", "image", "pod/db-0", "remora="+nextImage()); return err == nil })
	s.until("the new sidecar", func() bool { return restarts(s.pod("db-0"), "remora") > before })
	advance()
	advance()
	require.Equal(t, p.UID, s.ready("db-0").UID)
	t.Logf("FIGURE %d passes of fio through %d sidecar kills", passes(), *kills)

	sum := s.fillDevice("db-0", "conv=fsync")
	s.clusterCommand(append([]string{"node-kill"}, allNodes...)...)
	for _, node := range allNodes {
		s.clusterCommand("node-up", node)
	}
	s.waitForHealthyCluster()
	s.until("the application", func() bool { _, err := s.try("exec", "db-0", "--", "true"); return err == nil })
	require.Equal(t, sum, s.deviceSum("db-0"))
	s.requireSameReplicas(volume)
}

// rawLoops returns the loop devices of raw volumes, both Remora's and the kubelet's.
func rawLoops() (devices []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the device may have been detached
		if path := string(text); strings.Contains(path, "/remora-raw-") || strings.Contains(path, "/volumeDevices/") || path == "/\n" {
			devices = append(devices, "/dev/"+strings.Split(file, "/")[3])
		}
	}
	return devices
}

// probeDevices runs blkid on all rawLoops until stop is called, which returns the longest run.
func probeDevices(t *testing.T) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var longest time.Duration
	running.Go(func() {
		for backoff.Sleep(ctx, 200*time.Millisecond) {
			for _, device := range rawLoops() {
				began := time.Now()
				_ = exec.Command("/sbin/blkid", "--probe", device).Run() // fails for a device without a signature
				longest = max(longest, time.Since(began))
			}
		}
	})
	return func() time.Duration { cancel(); running.Wait(); return longest }
}

// TestRawDevicesLeaveNothing creates and deletes -pods pods, five at a time. Every other batch gets its devices,
// but no sandbox and so no sidecar.
func TestRawDevicesLeaveNothing(t *testing.T) {
	const batch = 5
	s, before := newFaultySpace(t), rawLoops()
	stop := probeDevices(t)
	var manifests []string
	for i := range batch {
		name := fmt.Sprint("p", i)
		s.apply(raw(claim(name, "remora", "16Mi")))
		// Each device must be new, or have what the last pod of its claim wrote without a flush.
		check := `set -e; [ $(blockdev --getsize64 /data) = 16777216 ]; echo "found:$(head -c 2 /data | tr -d '\0')."; hostname >/data; exec tools wait`
		manifests = append(manifests, raw(barePod(name, "", usesClaim(name), shell("app", "data", check))))
	}
	for round := range max(*pods/batch, 3) {
		starts := round%2 == 0
		invalid := either(starts, "", "sysctls: [{name: net.ipv4.ip_local_port_range, value: invalid}], ")
		s.apply(strings.ReplaceAll(strings.Join(manifests, "\n---\n"), "runAsNonRoot:", invalid+"runAsNonRoot:"))
		for i := range batch {
			name := fmt.Sprint("p", i)
			if starts {
				require.Zero(t, restarts(s.ready(name), "app"))
				s.until("the check", func() bool { return s.logs(name, "app") != "" })
				require.Contains(t, s.logs(name, "app"), "found:"+either(round == 0, "", name)+".")
				continue
			}
			uid := s.pod(name).UID
			s.until("the sandbox to fail", func() bool {
				return slices.ContainsFunc(s.eventsOf(s.name, "FailedCreatePodSandBox"), func(e corev1.Event) bool { return e.InvolvedObject.UID == uid })
			})
		}
		require.GreaterOrEqual(t, len(rawLoops()), 2*batch)
		s.kubectl("delete", "pods", "--all")
	}
	s.until("the loop devices to be detached", func() bool { return len(rawLoops()) <= len(before) })
	for _, node := range allNodes {
		s.until("the mounts to be removed", func() bool { return !strings.Contains(s.inNode(node, "cat /proc/mounts"), "volumeDevices") })
	}
	t.Logf("FIGURE the slowest blkid took %v", stop())
	require.Empty(t, s.eventsOf(s.name, "DeviceLost"))
}
