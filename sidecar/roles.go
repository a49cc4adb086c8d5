package sidecar

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/internal/restorer"
	"github.com/remora-storage/remora/sidecar/status"
)

// tasks are the goroutines of a process that run until shutdown.
type tasks struct {
	sync.WaitGroup
	stop context.CancelCauseFunc // shuts the process down; a cause other than nil is Run's error
}

// serve starts the roles of the process, and blocks until shutdown. A process can have several:
//
//   - Every process hosts the replicas that are assigned to it.
//   - In a cluster, it exchanges settings, reports and snapshot requests with the node plugin.
//   - A keeper also creates the clones that use no bucket.
//   - A process with a replica may own a volume that has remote mounts (shared.go), and may revert one
//     (revert.go).
//   - A client serves a remote mount.
//   - A reader serves a ReadOnlyMany claim from the bucket.
//   - A guest stands by for a claim that another pod's sidecar serves.
//   - An owner restores, opens and serves the pod's writable volumes.
func (s *sidecar) serve(ctx context.Context) error {
	if err := s.resolveNames(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	t := &tasks{stop: stop}
	defer t.Wait()
	defer stop(nil)
	if s.cfg.inCluster() {
		s.startPluginClient(ctx, t)
		s.startKeeper(ctx, t)
		s.startReaders(ctx, t)
		s.startGuest(ctx, t)
	}
	if s.cfg.SpareProcessors {
		t.Go(func() { s.damper.Run(ctx) })
	}
	t.Go(func() { s.memory.rebalance(ctx) })
	s.host.Start(ctx)
	t.Go(func() { s.traceBlocked(ctx) })
	s.startRemotes(ctx, t)
	served := make(chan struct{})
	defer close(served)
	t.Go(func() {
		select {
		case err := <-s.host.Fatal():
			stop(err)
		case <-served:
		}
	})
	if len(s.volumes) == 0 {
		<-ctx.Done()
		return failureCause(ctx)
	}
	return s.serveAsOwner(ctx, t)
}

func (s *sidecar) startPluginClient(ctx context.Context, t *tasks) {
	t.Go(func() { s.watchNode(ctx) })
	t.Go(func() { s.reportHealth(ctx) })
	t.Go(func() { s.serveRequests(ctx) })
}

func (s *sidecar) startKeeper(ctx context.Context, t *tasks) {
	if s.cfg.Keeper {
		t.Go(func() { s.backup.RunClones(ctx) })
	}
}

func (s *sidecar) startReaders(ctx context.Context, t *tasks) {
	for _, v := range s.readers {
		t.Go(func() {
			if err := v.serveReadOnly(ctx); err != nil && !v.lostDevice(err) {
				t.stop(fmt.Errorf("volume %s: %w", v.binding.Name(), err))
			}
		})
	}
}

func (s *sidecar) startRemotes(ctx context.Context, t *tasks) {
	for _, v := range s.remotes {
		t.Go(func() {
			if err := v.serveRemote(ctx); err != nil && !v.lostDevice(err) {
				t.stop(fmt.Errorf("volume %s: %w", v.binding.Name(), err))
			}
		})
	}
}

func (s *sidecar) startGuest(ctx context.Context, t *tasks) {
	if len(s.cfg.guestOf) > 0 {
		t.Go(func() { t.stop(s.awaitTakeover(ctx)) })
	}
}

// serveAsOwner restores and opens the pod's volumes, and serves them until all have ended.
func (s *sidecar) serveAsOwner(ctx context.Context, t *tasks) error {
	if err := s.openVolumes(ctx, t); err != nil {
		if ctx.Err() != nil {
			return failureCause(ctx)
		}
		return err
	}
	s.cfg.Logger.Info("all volumes are served", "pod", s.cfg.Pod, "volumes", len(s.volumes))
	var serving sync.WaitGroup
	for _, v := range s.volumes {
		if v.session == nil { // its device is lost, and a restart would not help
			serving.Go(func() { <-ctx.Done() })
			continue
		}
		t.Go(func() { v.backup.Register(ctx) })
		t.Go(func() { v.measureDisk(ctx) })
		t.Go(func() { v.followSize(ctx) })
		t.Go(func() { v.followLimits(ctx) })
		t.Go(func() { v.followDisk(ctx) })
		serving.Go(func() {
			if err := v.bringUpDisk(ctx); err != nil {
				t.stop(err)
			}
		})
		serving.Go(func() {
			if err := v.wait(ctx); err != nil {
				t.stop(err)
			}
		})
	}
	serving.Wait()
	return failureCause(ctx)
}

// concurrentOpens is the number of volumes that are opened at once. Opening mostly waits for peers.
const concurrentOpens = 32

// openVolumes restores the volumes that need it, and then opens all volumes. The first one that fails to
// open stops the process.
func (s *sidecar) openVolumes(ctx context.Context, t *tasks) error {
	var restorers []*restorer.Volume
	for _, v := range s.volumes {
		restorers = append(restorers, v.restorer)
	}
	if err := restorer.RestoreAll(s.trace.Join(ctx, s.workflow), restorers); err != nil {
		return err
	}
	var opening errgroup.Group
	opening.SetLimit(concurrentOpens)
	for _, v := range s.volumes {
		opening.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			err := v.open(ctx)
			if err == nil || v.lostDevice(err) {
				return nil
			}
			if state := failure.State(err); ctx.Err() == nil && (state == status.Damaged || state == status.MajorityLost) {
				// A restart would fail in the same way, so keep running and report the state.
				// Replicas of other volumes are still served.
				s.cfg.Logger.Error("volume is not mounted", "volume", v.binding.Name(), "state", state, "err", err)
			} else {
				t.stop(fmt.Errorf("volume %s: %w", v.binding.Name(), err))
			}
			return err
		})
	}
	err := opening.Wait()
	if err != nil {
		<-ctx.Done()
	}
	return err
}
