package node

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/kernel"
	"github.com/remora-storage/remora/webhook/spec"
)

// limitation is a shortcoming of this node that affects volumes, with its fix. Each one appears in
// the sidecar's /status.
type limitation struct {
	// reason is the reason of the event recorded for each pod that gets volumes. If it is empty, no
	// event is recorded.
	reason string
	text   string
}

// limitations returns the node's current limitations. The result is not cached, because a disk may
// be mounted, filled or emptied at any time.
func (n *node) limitations() []limitation {
	var all []limitation
	for _, d := range n.disks.data.Report(nil) {
		if d.Fault != "" && d.ID != "" {
			all = append(all, limitation{text: fmt.Sprintf("the disk %s on node %s is %s, so it gets no replicas",
				d.Path, n.cfg.Node, d.Fault.Describe())})
		} else {
			all = append(all, n.diskLimitations(d.Path)...)
		}
	}
	if seconds := n.cfg.sysctl("fs/fuse/max_request_timeout"); seconds != "" && seconds != "0" {
		all = append(all, limitation{"FUSETimeout", fmt.Sprintf("the kernel of node %s aborts a FUSE mount "+
			"when a request waits for %s s, which can happen while the sidecar restarts; "+
			"set sysctl fs.fuse.max_request_timeout=0 there, then restart the pod", n.cfg.Node, seconds)})
	}
	return all
}

func (n *node) diskLimitations(path string) (all []limitation) {
	root := fmt.Sprintf("%s on node %s", path, n.cfg.Node)
	switch kind, err := host.KindOf(path); {
	case err != nil:
		n.cfg.Logger.Warn("cannot determine the file system type of the data directory", "root", path, "err", err)
	case kind.Volatile:
		all = append(all, limitation{"DiskUnfit", root + " is " + kind.Name +
			": volume data is lost when the node, or the container that acts as the node, restarts; " + mountDisk})
	case kind.Remote:
		all = append(all, limitation{"DiskUnfit", root + " is " + kind.Name +
			", not a local disk: fsync and file locks may be unreliable there; " + mountDisk})
	}
	if n.disks.unlimited.Load() {
		all = append(all, limitation{text: root + " has no project quotas, so its disk directories have no size limit; " +
			"mount it with prjquota (XFS, ext4)"})
	}
	if r, err := n.space.measureAt(path); err == nil && r.keep > 0 && r.Free <= r.keep {
		const gib = 1 << 30
		all = append(all, limitation{"DiskNearlyFull", fmt.Sprintf("%s has %.1f GiB free, and the kubelet evicts pods "+
			"below about %.1f GiB: reads and deletes still work, but writes fail with ENOSPC; free up space, "+
			"use a dedicated disk, or lower the kubelet's evictionHard",
			root, float64(r.Free)/gib, float64(r.keep)/gib)})
	}
	return all
}

// sysctl returns a kernel setting, or "" if this kernel does not have it.
func (c *Config) sysctl(name string) string {
	value, err := os.ReadFile(filepath.Join(cmp.Or(c.Sysctls, "/proc/sys"), name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(value))
}

const mountDisk = "mount a local disk there (ext4, XFS or btrfs), or choose another directory with --root"

// reportLimitations records the node's limitations as events on a pod that gets volumes.
func (n *node) reportLimitations(id podID) {
	for _, l := range n.limitations() {
		if l.reason != "" {
			n.events.podEvent(id, true, l.reason, l.text)
		}
	}
}

// checkKernel refuses all volumes if the kernel lacks a system call for which there is no fallback.
func checkKernel() error {
	if err := host.Kernel(); errors.Is(err, host.ErrOldKernel) {
		return refuse("KernelTooOld", codes.FailedPrecondition, "%v; upgrade the node's kernel", err)
	}
	return nil
}

// checkIDMap refuses a pod with a user namespace if the kernel does not support ID-mapped FUSE
// mounts.
func (ad *admitter) checkIDMap(pod *corev1.Pod, volumes []spec.Volume) error {
	served := slices.ContainsFunc(volumes, func(v spec.Volume) bool { return !isLocal(v) })
	release := ad.cfg.sysctl("kernel/osrelease")
	if served && spec.UserNamespace(&pod.Spec) && kernel.ReleaseBefore(release, 6, 12) {
		return refuse("KernelTooOld", codes.FailedPrecondition, "the node's kernel is %s, and volumes "+
			"of a pod with hostUsers: false need Linux 6.12 or newer; "+
			"upgrade the node's kernel, or remove hostUsers", release)
	}
	return nil
}
