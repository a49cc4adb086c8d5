package sidecar

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/status"
)

// The kernel writes a disk's dirty pages back through the sidecar. The sidecar gets SIGTERM only after
// the application has exited, and only 2 s more if the application has used up the grace period.
// Write-back therefore has these steps:
//
//  1. The preStop hook runs as soon as the pod terminates, and calls POST /terminating. From then
//     on, the sidecar syncs each disk repeatedly.
//  2. After SIGTERM, unmountDisks writes back the rest.
//  3. If the kubelet kills the sidecar before that ends, the node plugin starts a stand-in
//     (Config.StandIn). Privileged mode has no such step.

// terminationSyncPause is the pause between two syncs of a disk while the pod terminates.
const terminationSyncPause = 500 * time.Millisecond

// serveTerminating serves POST /terminating.
func (s *sidecar) serveTerminating(http.ResponseWriter, *http.Request) {
	s.terminatingOnce.Do(func() { close(s.terminating) })
}

// syncWhileTerminating syncs the disk from the start of the pod's termination until ctx is canceled.
func (v *volume) syncWhileTerminating(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-v.s.terminating:
	}
	for again := true; again; again = backoff.Sleep(ctx, terminationSyncPause) {
		// Other errors mean that the holder is restarting.
		if err := v.syncDisk(ctx); errors.As(err, new(*block.Error)) {
			v.s.cfg.Logger.Warn("cannot write a block volume back while the pod terminates",
				"volume", v.binding.Name(), "err", err)
			return
		}
	}
}

// syncDisk syncs a disk that is mounted and not frozen. Unlike RunDiskOp, it leaves the I/O limits in
// force, because any container of the pod can call POST /terminating.
func (v *volume) syncDisk(ctx context.Context) (err error) {
	v.growth.mu.Lock()
	defer v.growth.mu.Unlock()
	if v.growth.frozen || v.status().State != status.Mounted {
		return nil
	}
	end := v.s.blocks.begin(ctx, v.binding.Name(), block.Sync)
	defer func() { end(err) }()
	return v.requestDiskOp(ctx, block.Request{Op: block.Sync})
}

// untilUnmounted returns a context that is canceled only after ctx is canceled and the block
// volumes are unmounted. Writeback needs the FUSE sessions and the replicas until then. In dev mode
// the supervisor unmounts the disks before it stops a sidecar.
func (s *sidecar) untilUnmounted(ctx context.Context) (_ context.Context, stop func()) {
	if !s.cfg.inCluster() || !s.hasDisks() {
		return ctx, func() {}
	}
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() {
		defer cancel()
		s.unmountDisks(serving)
	})
	running, stopSyncs := context.WithCancel(ctx)
	var syncs sync.WaitGroup
	for _, v := range s.allVolumes() {
		if v.spec.FSType != "" {
			syncs.Go(func() { v.syncWhileTerminating(running) })
		}
	}
	return serving, func() { forget(); cancel(); stopSyncs(); syncs.Wait() }
}

func (s *sidecar) hasDisks() bool {
	return slices.ContainsFunc(s.allVolumes(), func(v *volume) bool { return v.spec.FSType != "" })
}

// unmountDisks has no timeout, because the pod's grace period decides how long the writeback may take.
func (s *sidecar) unmountDisks(ctx context.Context) {
	var all sync.WaitGroup
	for _, v := range s.allVolumes() {
		if v.device.Load() == nil && v.remoteDisk.Load() == nil {
			continue
		}
		all.Go(func() {
			if err := v.RunDiskOp(ctx, block.Unmount); err != nil && !block.Is(err, block.Busy) {
				s.cfg.Logger.Error("cannot unmount block volume; unsynced writes are lost if the pod stops now",
					"volume", v.status().Volume, "err", err)
			}
		})
	}
	all.Wait()
}
