package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// watch aborts mounts that have waited too long for a sidecar, until ctx is canceled.
func (n *node) watch(ctx context.Context) {
	tick := time.NewTicker(max(n.cfg.tick(), time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-n.sidecarExited:
		}
		for _, p := range n.pods.allPods() {
			n.watchPod(ctx, p)
			n.refreshShares(p)
			n.watchDevices(p)
			n.watchRemounts(ctx, p)
		}
	}
}

func (n *node) watchPod(ctx context.Context, p *pod) {
	shared := n.pods.hasGuests(p) // such a pod's mounts outlive it
	p.live.Lock()
	shared = shared && !p.noHeir
	dirty := p.dirty
	ask := false
	for volume, s := range p.serving {
		if !s.served || s.now || s.aborted {
			continue
		}
		waited := time.Since(s.since)
		budget := n.cfg.HangBudget
		if p.ending && !shared {
			budget = min(budget, n.cfg.EndBudget)
		}
		ending := p.ending && !shared
		switch {
		case ending && !s.settled && (p.ended && s.mount.Block() || waited > budget):
			n.startWriteBack(p)
		case p.ended && !shared:
			n.closeExited(p, s)
		case waited > budget || ending && s.settled:
			n.abort(p, volume, s, waited)
		default:
			ask = true
		}
	}
	ask = ask && !p.asking
	p.asking = p.asking || ask
	p.live.Unlock()
	if ask {
		n.background.Go(func() { n.pollTermination(ctx, p) })
	}
	// If the pod is locked, its state is saved at the next tick.
	if dirty && p.mu.TryLock() {
		if !p.gone {
			if err := n.save(p); err != nil {
				n.cfg.Logger.Error("cannot save a pod's state", "err", err)
			}
		}
		p.mu.Unlock()
	}
}

// abort aborts the FUSE connection of a mount that has been unserved for too long. The caller holds
// p.live.
func (n *node) abort(p *pod, volume string, s *serving, waited time.Duration) {
	s.aborted = true
	n.metrics.aborted.Inc()
	if err := s.mount.Abort(); err != nil {
		n.cfg.Logger.Error("cannot abort a mount", "volume", s.name, "err", err)
	}
	n.cfg.Logger.Warn("aborted a mount after waiting too long for its sidecar",
		"namespace", p.id.Namespace, "pod", p.id.Name, "volume", s.name, "waited", waited, "ending", p.ending)
	if s.mount.Raw() && !p.ending { // watchDevices reports it
		return
	}
	n.events.podEvent(p.id, true, "VolumeAborted", fmt.Sprintf("volume %s (Volume %s) was aborted because no sidecar "+
		"has served it for %v. Applications now get I/O errors instead of blocking; when the sidecar "+
		"(container %s) is running again, it remounts the volume",
		volume, s.name, waited.Round(time.Second), sidecarName))
}

// closeExited aborts the FUSE connection of a pod whose containers have all exited. Otherwise the
// kubelet would block, because it accesses subPath mounts before it removes them. The caller holds
// p.live.
func (n *node) closeExited(p *pod, s *serving) {
	s.aborted = true
	if err := s.mount.Abort(); err != nil {
		n.cfg.Logger.Error("cannot abort a mount", "volume", s.name, "err", err)
	}
	n.cfg.Logger.Info("closed a mount because all containers of its pod have exited",
		"namespace", p.id.Namespace, "pod", p.id.Name, "volume", s.name)
}

// pollTermination checks once whether a pod with an unserved mount is terminating. Such a pod's
// sidecar may never restart, and a process that is blocked on the mount cannot even be killed.
// watchPod repeats the check until the pod's containers have exited.
func (n *node) pollTermination(ctx context.Context, p *pod) {
	pod, err := n.cfg.API.Pod(ctx, p.id.Namespace, p.id.Name)
	ending, ended := terminationState(pod, err, p.id.UID)
	pause := n.cfg.EndBudget / 5 // limits the rate of API server requests
	if ending || n.pods.hasGuests(p) {
		pause = min(pause, 200*time.Millisecond)
	}
	if ending || err == nil && finished(pod) {
		n.handOverUnserved(ctx, p)
	}
	if !ended {
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	p.live.Lock()
	defer p.live.Unlock()
	p.asking, p.ending, p.ended = false, p.ending || ending, p.ended || ended
}

// terminationState interprets the result of reading a pod. It reports whether the pod with the
// given UID is terminating, and whether all of its containers have exited.
func terminationState(pod *corev1.Pod, err error, uid string) (ending, ended bool) {
	switch {
	case errors.Is(err, kube.ErrNotFound):
		return true, false // a force-deleted pod may keep running for a while
	case err != nil:
		return false, false
	case string(pod.UID) != uid:
		return true, false
	}
	ending = pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
	runs := func(c corev1.ContainerStatus) bool { return c.State.Running != nil }
	ended = ending && len(pod.Status.ContainerStatuses) > 0 &&
		!slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses), runs)
	return ending, ended
}
