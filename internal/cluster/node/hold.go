package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/host"
)

// Held identifies the single pod whose volumes Hold manages.
type Held struct {
	Namespace, Pod, UID string
	// Disks is the directory in this container where the sidecar finds its disk directories and its
	// socket.
	Disks string
	// KubeletPods is where this container sees the kubelet's pods directory. Without it, the
	// application's containers cannot restart after a remount: see releaseSubPaths.
	KubeletPods string
}

// minBackoff and maxBackoff bound the delay between retries. sweepEvery is the interval at which
// Hold cleans up the leftover mounts of other pods.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Second
	sweepEvery = time.Minute
)

// Hold acts as the node plugin for one pod, inside a privileged sidecar container. It runs until
// ctx is canceled, and then unmounts everything. Hold keeps the FUSE descriptors open while the
// `remora sidecar` process restarts. If Hold itself restarts, it reads its state from
// Config.KubeletDir, a directory of the container, and gets the descriptors back from the sidecar.
// If the whole container is killed, its leftover mounts are removed by the next container of this
// pod, or by that of any other pod on the node.
//
// Config.Root must be the node's data directory, mounted with Bidirectional propagation. Hold
// mounts each volume at .mounts/pods/<uid>/<volume> below it. The directory <uid> is a read-only
// tmpfs, so if a mount is missing, the kubelet finds a directory that rejects writes.
func Hold(ctx context.Context, cfg Config, h Held) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if h.Namespace == "" || h.Pod == "" || !podUID.MatchString(h.UID) {
		return fmt.Errorf("missing or invalid POD_NAMESPACE %q, POD_NAME %q or POD_UID %q; "+
			"the webhook normally sets these variables", h.Namespace, h.Pod, h.UID)
	}
	for _, dir := range []string{filepath.Join(cfg.pluginDir(), "state"), filepath.Join(cfg.pluginDir(), "pods"), h.Disks} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("create a working directory in the container: %w", err)
		}
	}
	inner, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	cfg.privileged = true
	n := newNode(inner, cfg)
	n.kubeletPods = h.KubeletPods
	n.space.loadThresholds()
	n.background.Go(func() { n.watch(inner) })
	n.background.Go(func() { n.events.run(inner) })
	stopHTTP, err := n.listenHTTP()
	if err != nil {
		return err
	}
	defer stopHTTP()
	held, err := n.holdPod(ctx, h)
	if err == nil {
		n.registrar.registered.Store(true)
		<-ctx.Done()
		err = held.end()
		held.clearOwner()
	}
	stop()
	n.releaseMounts()
	n.background.Wait()
	return err
}

// held is the state of a running Hold.
type held struct {
	n       *node
	id      podID
	disks   string
	mounts  *podMounts
	volumes []admitted
}

// holdPod sets up the pod's volumes, and retries until the sidecar can use all of them.
func (n *node) holdPod(ctx context.Context, h Held) (*held, error) {
	id := podID{h.Namespace, h.Pod, h.UID}
	if err := checkKubeletSharesRoot(n.cfg.Root); err != nil {
		n.events.podWarningSync(ctx, id, "KubeletApart", err.Error())
		return nil, err
	}
	mounts, err := openPodMounts(ctx, n.cfg.Root, h.UID)
	if err != nil {
		return nil, err
	}
	mounts.stallLimit, mounts.log = n.cfg.EndBudget, n.cfg.Logger
	if err := n.recover(); err != nil {
		return nil, err
	}
	k := &held{n: n, id: id, disks: h.Disks, mounts: mounts}
	retry, lastErr := backoff.Exponential{First: minBackoff, Max: maxBackoff, Jitter: true}, ""
	for {
		err := k.publish(ctx)
		if err == nil {
			n.background.Go(func() { mounts.sweep(n.ctx) })
			return k, nil
		}
		if err.Error() != lastErr {
			lastErr = err.Error()
			n.cfg.Logger.Warn("cannot set up the pod's volumes yet, retrying", "pod", h.Pod, "err", err)
		}
		if why, ok := errors.AsType[*refusal](err); ok {
			n.events.podEvent(k.id, true, why.reason, status.Convert(why.err).Message())
		}
		if !retry.Wait(ctx) {
			return nil, errors.Join(ctx.Err(), err, k.end())
		}
	}
}

// publish creates whatever mounts are still missing. The socket becomes visible last, so that the
// sidecar never requests a mount that does not exist yet.
func (k *held) publish(ctx context.Context) error {
	n := k.n
	p := n.pods.lockPod(k.id)
	defer n.release(p)
	a := p.admission.Load()
	if a == nil {
		var err error
		if a, err = n.admitter.admit(ctx, k.id); err != nil {
			return err
		}
		p.admission.Store(a)
	}
	k.volumes = a.Volumes
	names := make([]string, 0, len(a.Volumes))
	for _, v := range a.Volumes {
		names = append(names, v.Volume)
	}
	if err := errors.Join(k.mounts.mountDirs(a.mountPoints()), n.serve(p)); err != nil {
		return err
	}
	for _, name := range names {
		if p.mounts[name] != nil {
			continue
		}
		path := filepath.Join(k.mounts.path, name)
		left, err := host.MountsBelow(path)
		if err == nil {
			err = n.clear(path)
		}
		if err != nil {
			return err
		}
		if len(left) > 0 {
			n.events.podEvent(k.id, true, "VolumeMountedAnew", fmt.Sprintf("volume %s was remounted because the sidecar "+
				"container exited and closed the FUSE connection. Containers that started before the remount "+
				"get \"transport endpoint is not connected\": %s", name, k.remountFix()))
		}
		if err := n.publishMount(p, request{pod: k.id, kind: KindMount, target: target{path: path, volume: name}}, a); err != nil {
			return err
		}
	}
	if p.disks != "" {
		return nil
	}
	if err := n.clear(k.disks); err != nil {
		return err
	}
	mountPoint, err := host.Root(k.disks)
	if err != nil {
		return err
	}
	defer mountPoint.Close()
	return n.publishDisks(p, request{pod: k.id, kind: KindDisks, target: target{path: k.disks, volume: disksVolume}}, a, mountPoint)
}

// clearOwner removes an ending pod from the summary of its Volumes, which no controller does in
// privileged mode. A failure leaves only an outdated column in `kubectl get volumes`.
func (k *held) clearOwner() {
	ctx, cancel := context.WithTimeout(k.n.ctx, 2*time.Second)
	defer cancel()
	api := k.n.cfg.API
	pod, err := api.Pod(ctx, k.id.Namespace, k.id.Name)
	if ending, _ := terminationState(pod, err, k.id.UID); !ending && (err != nil || !finished(pod)) {
		return
	}
	for _, v := range k.volumes {
		o, err := api.Volume(ctx, k.id.Namespace, v.Name)
		if err == nil && o.Status.OwnerUID == k.id.UID {
			o.Status.Summary.Pod, o.Status.Summary.Node = "", ""
			_, err = api.UpdateVolume(ctx, o)
		}
		if err != nil {
			k.n.cfg.Logger.Debug("cannot clear the owner in the summary", "volume", v.Name, "err", err)
		}
	}
}

// remountFix returns the advice for containers whose volume was remounted.
func (k *held) remountFix() string {
	if k.n.kubeletPods == "" {
		return "delete the pod"
	}
	return "restart them"
}

// end removes all of the pod's mounts, whatever state they are in.
func (k *held) end() error {
	p := k.n.pods.lockPod(k.id)
	defer k.n.release(p)
	var errs []error
	for volume := range p.mounts {
		errs = append(errs, k.n.endMount(p, volume))
	}
	p.disks = ""
	return errors.Join(append(errs, host.Detach(k.disks), k.mounts.remove())...)
}
