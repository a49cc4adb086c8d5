package node

import (
	"errors"
	"os"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
)

// publishLocal bind-mounts a directory of the node's disk into the pod. The directory belongs to
// the pod that the Volume object names. Its size is limited by a project quota; if the file system
// has none, an event reports that.
func (n *node) publishLocal(p *pod, q request, a *admission, mountPoint *host.Dir) error {
	v, ok := a.byVolume(q.target.volume)
	if !ok || !v.Local {
		return refuse("NotInjected", codes.PermissionDenied, "volume %q does not use engine local", q.target.volume)
	}
	// A bind mount cannot be aborted, so a force-deleted pod has to exit first.
	for _, other := range n.pods.allPods() {
		if other != p && other.id.Namespace == p.id.Namespace && other.hasLocal(v.Name) {
			return refuse("VolumeBusy", codes.FailedPrecondition, "Volume %s is still mounted in pod %s (%s); this pod "+
				"starts once the kubelet has stopped that one", v.Name, other.id.Name, other.id.UID)
		}
	}
	tenant, err := n.disks.parentOf(q.pod.Namespace, v.Disk, false)
	var dir *host.Dir
	if err == nil {
		defer tenant.Close()
		dir, err = tenant.Open(v.Disk)
	}
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, datadisk.ErrFailed) || errors.Is(err, datadisk.ErrNotListed) {
		return refuse("DiskMissing", codes.FailedPrecondition, "the directory of Volume %s is missing (%v): "+
			"the node's disk is not mounted, or was replaced; refusing to start with an empty directory", v.Name, err)
	}
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	defer dir.Close()
	if !n.disks.limit(q.pod, dir, v.Disk, v.Size) {
		n.events.podEvent(q.pod, true, "VolumeUnlimited", "volume "+v.Volume+" can grow beyond its size: the file system of "+tenant.Path()+" has no project quotas")
	}
	if _, err := a.FSGroup.Apply(int(dir.Fd())); err != nil {
		return status.Errorf(codes.Internal, "apply fsGroup %d to Volume %s: %v", a.FSGroup.GID, v.Name, err)
	}
	n.reportLimitations(q.pod)
	if err := host.Bind(dir, mountPoint, host.NoDev); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	p.setLocal(q.target.volume, q.target.path)
	if err := n.save(p); err != nil {
		p.setLocal(q.target.volume, "")
		return status.Error(codes.Internal, errors.Join(err, host.Detach(q.target.path)).Error())
	}
	n.cfg.Logger.Info("bind-mounted a local volume", "namespace", q.pod.Namespace, "pod", q.pod.Name, "volume", v.Name)
	return nil
}

// setLocal records the target path of a volume of kind local, or removes it if target is empty. The
// caller holds p.mu.
func (p *pod) setLocal(volume, target string) {
	p.live.Lock()
	defer p.live.Unlock()
	if p.locals[volume] = target; target == "" {
		delete(p.locals, volume)
	}
}

// hasLocal reports whether the directory of the named Volume is mounted in the pod.
func (p *pod) hasLocal(name string) bool {
	v, _ := p.admission.Load().byName(name)
	p.live.Lock()
	defer p.live.Unlock()
	return p.locals[v.Volume] != ""
}
