package sidecar

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// When the disk of a pod's replica fails, the sidecar leaves the affected requests to its successor, and the
// controller moves the pod. With locality "preferred", the mount continues instead:
//
//  1. The replica stops, so no further change succeeds.
//  2. The other replicas accept the records that only this process still has (replication.Group.Rescue).
//  3. Only then does the node plugin record in the Volume object that the mount is remote.
//  4. The sidecar restarts as a client of the same FUSE connection. The owner has the saved responses, so a
//     request that the kernel resends takes effect once.
//
// If the process dies before step 3, the pod is moved as without that setting.

const (
	// continueTimeout limits steps 2 and 3. The controller waits longer before it moves the pod.
	continueTimeout = 30 * time.Second
	// diskCheckEvery is how often the node plugin's verdict on the disk is read from the view.
	diskCheckEvery = 500 * time.Millisecond
)

var (
	errDiskFailed = errors.New("the replica's disk has failed")
	errDiskSlow   = fmt.Errorf("%w: it is far slower than those of the other replicas", errDiskFailed)
)

// hasPeersToTakeOver reports whether the volume can have a quorum without its local replica.
func (v *volume) hasPeersToTakeOver() bool {
	return v.s.cfg.Mode == ModeNode && len(v.s.cluster.Assigned(v.binding.Name()).Members) >= 3
}

// diskFailed reports whether the disk has stopped the local replica of a volume that has others. With
// locality "preferred", it also stops a replica whose disk does not work, because a read can be the first to
// fail.
func (v *volume) diskFailed() bool {
	if !v.hasPeersToTakeOver() {
		return false
	}
	err := v.group.Status().Err
	if _, ofJournal := errors.AsType[*journal.FailedError](err); ofJournal || errors.Is(err, syscall.EROFS) || errors.Is(err, errDiskFailed) {
		return true
	} else if !v.spec.MayBeRemote {
		return false
	}
	if err = disk.Probe(v.s.cfg.fs, v.hosted.Path()); err == nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return false
	}
	v.group.Fail(fmt.Errorf("%w: %w", errDiskFailed, err))
	return true
}

// followDisk stops the replica of an idle volume once the node plugin finds its disk failed, so that the mount
// continues before the controller moves the pod. It does the same if the disk stays slow.
func (v *volume) followDisk(ctx context.Context) {
	for v.spec.MayBeRemote && v.s.cluster != nil && backoff.Sleep(ctx, diskCheckEvery) {
		if v.s.cluster.Assigned(v.binding.Name()).DiskFailed && v.hasPeersToTakeOver() {
			v.group.Fail(errDiskFailed)
		} else if v.hosted.DiskIsUnfit() && !v.s.saturatesDisk() {
			v.group.Fail(errDiskSlow)
		}
	}
}

// continueRemotely takes steps 2 and 3 for each volume that qualifies, and reports whether any has become remote.
func (s *sidecar) continueRemotely(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, continueTimeout)
	defer cancel()
	var all sync.WaitGroup
	var continued atomic.Bool
	for _, v := range s.volumes {
		if !v.spec.MayBeRemote || v.session == nil || !v.diskFailed() {
			continue
		}
		all.Go(func() {
			if err := v.handOver(ctx); err != nil {
				s.cfg.Logger.Error("cannot continue on a remote mount; the pod must be recreated", "volume", v.binding.Name(), "err", err)
				return
			}
			s.cfg.Logger.Warn("the disk has failed, continuing on a remote mount", "volume", v.binding.Name())
			continued.Store(true)
		})
	}
	all.Wait()
	return continued.Load()
}

func (v *volume) handOver(ctx context.Context) (err error) {
	ctx, span := v.s.trace.Start(ctx, "volume.continue", trace.WithAttributes(telemetry.VolumeKey.String(v.binding.Name())))
	defer func() { telemetry.End(span, err) }()
	if err := v.group.Rescue(ctx); err != nil {
		return fmt.Errorf("hand the remaining writes to the other replicas: %w", err)
	}
	return v.s.cfg.plugin().ContinueRemotely(ctx, v.binding.Name())
}
