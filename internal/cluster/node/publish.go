package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// NodePublishVolume mounts one volume of a pod. It is idempotent.
func (n *node) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	q, err := n.cfg.parsePublish(r)
	if err != nil {
		return nil, err
	}
	return n.publishAndReport(ctx, q)
}

// publishAndReport mounts a volume, and records a refusal as an event.
func (n *node) publishAndReport(ctx context.Context, q request) (*csi.NodePublishVolumeResponse, error) {
	p := n.pods.lockPod(q.pod)
	defer n.release(p)
	began := time.Now()
	err := n.publish(ctx, p, q)
	if n.tracePublish(ctx, p, q, began, err); err != nil {
		if why, ok := errors.AsType[*refusal](err); ok {
			n.events.podEvent(q.pod, true, why.reason, status.Convert(why.err).Message())
		}
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// publish mounts one volume of a pod. The caller holds p.mu.
func (n *node) publish(ctx context.Context, p *pod, q request) error {
	if done, err := p.published(q); done || err != nil {
		return err
	}
	if err := checkKernel(); err != nil {
		return err
	}
	a := p.admission.Load()
	if a == nil {
		var err error
		if a, err = n.admitter.admitWithRetry(ctx, q.pod); err != nil {
			return err
		}
		p.admission.Store(a)
	}
	mountPoint, err := n.prepareTarget(q.target)
	if err != nil {
		return err
	}
	defer mountPoint.Close()
	if q.kind == KindLocal {
		return n.publishLocal(p, q, a, mountPoint)
	}
	if err := n.serve(p); err != nil {
		return status.Errorf(codes.Internal, "listen on the pod's sidecar socket: %v", err)
	}
	switch q.kind {
	case KindDisks:
		return n.publishDisks(p, q, a, mountPoint)
	case kindClaim:
		return n.publishClaim(ctx, p, q)
	}
	if v, _ := a.byVolume(q.target.volume); v.Claim.PV != "" {
		return refuse("NotInjected", codes.PermissionDenied, "volume %q is a claim, not an inline volume", v.Volume)
	}
	return n.publishMount(p, q, a)
}

// published reports whether the volume is already published at the requested target path.
func (p *pod) published(q request) (bool, error) {
	if q.kind == kindClaim {
		return p.volumeAt(q.target.path) != "", nil
	}
	at := p.locals[q.target.volume]
	if m := p.mounts[q.target.volume]; m != nil {
		at = m.target
	}
	if q.kind == KindDisks {
		at = p.disks
	}
	if at != "" && at != q.target.path {
		return false, status.Errorf(codes.AlreadyExists, "volume %q of the pod is already published at %s", q.target.volume, at)
	}
	return at != "", nil
}

// volumeAt returns the name of the pod volume that has a mount or a share at path, or "". The caller
// holds p.mu.
func (p *pod) volumeAt(path string) string {
	for volume, m := range p.mounts {
		if m.target == path {
			return volume
		}
	}
	for volume, s := range p.shares {
		if s.Target == path {
			return volume
		}
	}
	return ""
}

// prepareTarget removes any mounts at the target path, creates the directory if needed, and opens
// it. For a raw device, it creates a file, and opens its parent.
func (n *node) prepareTarget(t target) (*host.Dir, error) {
	if err := n.clear(t.path); err != nil {
		return nil, status.Errorf(codes.Internal, "remove leftover mounts at the target path: %v", err)
	}
	kubelet, err := host.Root(n.cfg.KubeletDir)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	defer kubelet.Close()
	parent, err := kubelet.Open(t.parent)
	if errors.Is(err, os.ErrNotExist) && t.raw {
		return nil, refuse("KubeletApart", codes.FailedPrecondition, "the node plugin cannot see the kubelet's directory for raw "+
			"devices; fix: mount %s/%s in the DaemonSet, as the manifests of this version do", n.cfg.KubeletDir, devicesDir)
	} else if errors.Is(err, os.ErrNotExist) {
		return nil, refuse("KubeletApart", codes.FailedPrecondition, "the node plugin cannot see the directory "+
			"that the kubelet created for the volume: %s differs between the node and the kubelet; set "+
			"--kubelet-dir and the DaemonSet's mounts to the kubelet's --root-dir, and if the kubelet runs in a "+
			"container, share the directory with it (rshared): %v", n.cfg.KubeletDir, err)
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "open the target path: %v", err)
	}
	defer parent.Close()
	var d *host.Dir
	if !t.raw {
		d, err = parent.Ensure(targetName, 0o750, 0, 0)
	} else if err = parent.CreateFile(t.uid); err == nil {
		d, err = parent.Open(".")
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "open the target path: %v", err)
	}
	return d, nil
}

// clear removes every mount at a path and aborts Remora's FUSE connections among them, unless
// another pod uses the connection. It never accesses the mounts, which could block.
func (n *node) clear(path string) error {
	if connection, err := holder.ConnectionAt(path); err == nil && n.pods.holds(connection) {
		return holder.Unshare(path)
	}
	for { // each iteration removes one mount
		m, err := holder.Adopt(path, holder.MountOptions{})
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, holder.ErrNotMounted) {
			return host.Detach(path)
		}
		if err != nil {
			return err
		}
		n.cfg.Logger.Warn("removing a leftover FUSE mount", "mount", path)
		if err := m.Close(); err != nil {
			return err
		}
	}
}

func (n *node) publishMount(p *pod, q request, a *admission) error {
	v, ok := a.byVolume(q.target.volume)
	if !ok || v.Local {
		return refuse("NotInjected", codes.PermissionDenied, "volume %q is not served by the pod's sidecar", q.target.volume)
	}
	n.fence(p, v.Name)
	options := holder.MountOptions{Volume: v.Name, AllowOther: true, Block: v.Block, ReadOnly: v.readOnly(), Log: n.cfg.Logger}
	if q.target.raw {
		options.Block, options.Raw = true, session.Stub
		options.ReadOnly = options.ReadOnly || v.Claim.ReadOnly // the runtime does not restrict a privileged container
	}
	m, err := holder.Open(q.target.path, options)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	p.add(q.target.volume, &mounted{target: q.target.path, name: v.Name, mount: m}, false)
	if err := n.save(p); err != nil {
		return status.Error(codes.Internal, errors.Join(err, p.remove(q.target.volume)).Error())
	}
	n.cfg.Logger.Info("mounted a volume", "namespace", q.pod.Namespace, "pod", q.pod.Name, "volume", v.Name)
	return nil
}

// treeFlags returns the mount flags for the tree that exposes a pod's disk directories. The tree is
// read-only unless the container runtime must relabel it for SELinux. Even then only root can
// change the tree, and the sidecar is not root.
func (n *node) treeFlags() host.Flags {
	// In privileged mode the tree is mounted inside the container, and is not relabeled.
	if n.cfg.SELinux && !n.cfg.privileged {
		return 0
	}
	return host.ReadOnly
}

func (n *node) publishDisks(p *pod, q request, a *admission, mountPoint *host.Dir) error {
	trees, err := n.disks.openDisks(q.pod, a)
	if err != nil {
		return err
	}
	defer func() { closeTrees(trees) }()
	run, err := host.Root(n.runDir(q.pod.UID))
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	trees = append(trees, host.Tree{Name: "run", Dir: run, Flags: n.treeFlags() | host.NoSUID | host.NoDev | host.NoExec})
	if err := host.MountTrees(mountPoint, trees, n.treeFlags()); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	p.disks = q.target.path
	if err := n.save(p); err != nil {
		p.disks = ""
		return status.Error(codes.Internal, errors.Join(err, host.Detach(q.target.path)).Error())
	}
	n.reportLimitations(q.pod)
	n.cfg.Logger.Info("published disk directories", "namespace", q.pod.Namespace, "pod", q.pod.Name, "disks", a.disks())
	return nil
}

// NodeUnpublishVolume unmounts one volume of a pod, whatever state it is in. It never accesses the
// mount, and removes only what the plugin created for the mount: disk directories outlive pods.
func (n *node) NodeUnpublishVolume(ctx context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	t, err := n.cfg.parseTarget(r.GetTargetPath())
	if err != nil {
		return nil, err
	}
	if p := n.pods.knownPod(t.uid); p != nil {
		if volume := p.volumeAt(t.path); p.mounts[volume] != nil {
			if err := n.handOver(ctx, p, volume); err != nil {
				n.release(p)
				return nil, status.Errorf(codes.Unavailable, "hand the volume over to another pod: %v", err)
			}
		}
		err = n.forget(p, t)
		n.release(p)
	}
	if err := errors.Join(err, n.clear(t.path), n.removeTarget(t)); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	n.cfg.Logger.Info("unpublished a volume", "target", t.path)
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// forget closes and unregisters whatever the pod has at the target path. The caller holds p.mu.
func (n *node) forget(p *pod, t target) error {
	var err error
	if volume := p.volumeAt(t.path); p.mounts[volume] != nil {
		err = n.endMount(p, volume)
	} else if volume != "" {
		if err = holder.Unshare(t.path); err == nil {
			p.setShare(volume, share{})
		}
	}
	if p.locals[t.volume] == t.path {
		p.setLocal(t.volume, "")
	}
	if p.disks == t.path {
		p.disks = ""
	}
	return errors.Join(err, n.save(p))
}

func (n *node) removeTarget(t target) error {
	kubelet, err := host.Root(n.cfg.KubeletDir)
	if err != nil {
		return err
	}
	defer kubelet.Close()
	parent, err := kubelet.Open(t.parent)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the target path: %w", err)
	}
	defer parent.Close()
	if t.raw { // the file stays while FUSE is mounted, because it shows that there is a device to detach
		if err := parent.Remove(block.BackingDir(t.uid)); err != nil {
			return err
		}
		return parent.RemoveFile(t.uid)
	}
	return errors.Join(parent.Remove(block.BackingDir(targetName)), parent.Remove(targetName))
}
