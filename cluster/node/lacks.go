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

	"github.com/remora-storage/remora/cluster/node/host"
	"github.com/remora-storage/remora/webhook/spec"
)

// lack is something that this node cannot do for pods, and what to change. It is a line of the sidecar's /status.
type lack struct {
	reason string // of an event at each pod that gets volumes; empty: their owners need not care
	text   string
}

// lacks are looked up anew each time: a disk may have been mounted, filled or emptied.
func (n *node) lacks() []lack {
	var all []lack
	root := fmt.Sprintf("%s on node %s", n.cfg.Root, n.cfg.Node)
	switch kind, err := host.KindOf(n.cfg.Root); {
	case err != nil:
		n.cfg.Logger.Warn("cannot tell what the disk is", "root", n.cfg.Root, "err", err)
	case kind.Volatile:
		all = append(all, lack{"DiskUnfit", root + " is " + kind.Name + ": what volumes keep there is gone when the node, or its container, is started anew; " + mountDisk})
	case kind.Remote:
		all = append(all, lack{"DiskUnfit", root + " is " + kind.Name + ", not a local disk: whether syncs and locks hold there is not known; " + mountDisk})
	}
	if n.disks.unlimited.Load() {
		all = append(all, lack{text: root + " has directories without a limit of their own: its file system has no project quotas; mount it with prjquota (XFS, ext4)"})
	}
	if r, err := n.space.room(); err == nil && r.keep > 0 && r.Free <= r.keep {
		const gib = 1 << 30
		all = append(all, lack{"DiskNearlyFull", fmt.Sprintf("%s has %.1f GiB free, and the kubelet evicts pods when it has less than about %.1f GiB: volumes can be read, and files deleted, "+
			"but writes get ENOSPC; free space there, give it a disk of its own, or lower the kubelet's evictionHard", root, float64(r.Free)/gib, float64(r.keep)/gib)})
	}
	if seconds := n.cfg.sysctl("fs/fuse/max_request_timeout"); seconds != "" && seconds != "0" {
		all = append(all, lack{"FUSETimeout", fmt.Sprintf("the kernel of node %s ends a volume's mount "+
			"when a call waits for %s s, as while its sidecar is started again; "+
			"set sysctl fs.fuse.max_request_timeout=0 there, then restart the pod", n.cfg.Node, seconds)})
	}
	return all
}

// sysctl reads a setting of the kernel; empty if this kernel does not have it.
func (c *Config) sysctl(name string) string {
	value, err := os.ReadFile(filepath.Join(cmp.Or(c.Sysctls, "/proc/sys"), name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(value))
}

const mountDisk = "mount a disk of the node there (ext4, XFS or btrfs), or name another folder with --root"

// tellLacks tells a pod that gets volumes what it has to expect here.
func (n *node) tellLacks(id podID) {
	for _, l := range n.lacks() {
		if l.reason != "" {
			n.events.tell(id, true, l.reason, l.text)
		}
	}
}

// able refuses everything on a kernel that lacks what nothing else can do.
func able() error {
	if err := host.Kernel(); errors.Is(err, host.ErrOldKernel) {
		return refuse("KernelTooOld", codes.FailedPrecondition, "%v; update the node's system", err)
	}
	return nil
}

// checkIDMap refuses a pod with a user namespace on a kernel that cannot map the owners of a FUSE mount.
func (ad *admitter) checkIDMap(pod *corev1.Pod, volumes []spec.Volume) error {
	served := slices.ContainsFunc(volumes, func(v spec.Volume) bool { return !isLocal(v) })
	release := ad.cfg.sysctl("kernel/osrelease")
	if served && spec.UserNamespace(&pod.Spec) && host.ReleaseBefore(release, 6, 12) {
		return refuse("KernelTooOld", codes.FailedPrecondition, "the node's kernel is %s, and volumes "+
			"of a pod with hostUsers: false need Linux 6.12 or newer; "+
			"update the node's system, or remove hostUsers", release)
	}
	return nil
}
