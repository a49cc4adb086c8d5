package sidecar

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/remora-storage/remora/block"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/internal/restorer"
	"github.com/remora-storage/remora/sidecar/status"
)

// MajorityLostError describes a volume that has lost so many disks that it cannot regain quorum
// without an operator. Run does not exit in that case; it reports the volume as status.MajorityLost.
type MajorityLostError failure.MajorityLostError

func (e *MajorityLostError) Error() string { return (*failure.MajorityLostError)(e).Error() }

// Run serves the pod's volumes until ctx is canceled, the holder of a mount exits or all volumes
// are unmounted. It may return ErrRestart.
func Run(ctx context.Context, cfg Config) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if err := cfg.addClaims(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	s, err := newSidecar(cfg)
	if err != nil {
		return err
	}
	s.flusher = s.hasDisks() && block.BecomeFlusher()
	ctx, stop := s.untilUnmounted(ctx)
	defer stop()
	stopHTTP, err := s.listen()
	if err != nil {
		return errors.Join(err, s.closeTrace())
	}
	err = s.serve(ctx)
	if closeErr := s.close(); err == nil {
		err = closeErr
	} else if closeErr != nil && errors.Is(err, ErrRestart) {
		cfg.Logger.Warn("cannot close the volumes cleanly before a restart", "err", closeErr)
	}
	stopHTTP()
	return errors.Join(err, s.closeTrace())
}

// serve restores and opens the volumes one after another, and then blocks until shutdown.
func (s *sidecar) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := s.resolveNames(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if s.cfg.inCluster() {
		var background sync.WaitGroup
		background.Go(func() { s.watchNode(ctx) })
		background.Go(func() { s.reportHealth(ctx) })
		if s.cfg.relayed() || s.cfg.Claims {
			background.Go(func() { s.serveRequests(ctx) })
		}
		if s.cfg.Keeper {
			background.Go(func() { s.backup.RunClones(ctx) })
		}
		for _, v := range s.readers {
			background.Go(func() {
				if err := v.serveReadOnly(ctx); err != nil {
					cancel(fmt.Errorf("volume %s: %w", v.claim.Name(), err))
				}
			})
		}
		if len(s.cfg.standby) > 0 {
			background.Go(func() { cancel(s.awaitTakeover(ctx)) })
		}
		defer background.Wait()
		defer cancel(nil)
	}
	if s.cfg.SpareProcessors {
		var damping sync.WaitGroup
		damping.Go(func() { s.damper.Run(ctx) })
		defer damping.Wait()
		defer cancel(nil)
	}
	s.host.Start(ctx)
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case err := <-s.host.Fatal():
			cancel(err)
		case <-done:
		}
	}()
	if len(s.volumes) == 0 { // a keeper, or a sidecar without writable volumes
		<-ctx.Done()
		return failureCause(ctx)
	}
	var restorers []*restorer.Volume
	for _, v := range s.volumes {
		restorers = append(restorers, v.restorer)
	}
	if err := restorer.RestoreAll(s.trace.Join(ctx, s.workflow), restorers); err != nil {
		if ctx.Err() != nil {
			return failureCause(ctx)
		}
		return err
	}
	for _, v := range s.volumes {
		if err := v.open(ctx); err != nil {
			if ctx.Err() != nil {
				return failureCause(ctx)
			}
			if state := failure.State(err); state == status.Damaged || state == status.MajorityLost {
				// A restart would fail in the same way, so keep running and report the state.
				// Replicas of other volumes are still served.
				s.cfg.Logger.Error("volume is not mounted", "volume", v.claim.Name(), "state", state, "err", err)
				<-ctx.Done()
				return failureCause(ctx)
			}
			return fmt.Errorf("volume %s: %w", v.claim.Name(), err)
		}
	}
	s.cfg.Logger.Info("all volumes are served", "pod", s.cfg.Pod, "volumes", len(s.volumes))
	var ended, registering sync.WaitGroup
	defer registering.Wait()
	defer cancel(nil)
	for _, v := range s.volumes {
		registering.Go(func() { v.backup.Register(ctx) })
		registering.Go(func() { v.measureDisk(ctx) })
		registering.Go(func() { v.followSize(ctx) })
		registering.Go(func() { v.followLimits(ctx) })
		ended.Go(func() {
			if err := v.bringUpDisk(ctx); err != nil {
				cancel(err)
			}
		})
		ended.Go(func() {
			if err := v.wait(ctx); err != nil {
				cancel(err)
			}
		})
	}
	ended.Wait()
	return failureCause(ctx)
}

// failureCause returns the error that canceled ctx, or nil after an ordinary cancellation.
func failureCause(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// close shuts the sidecar down in order. It completes requests in flight, applies accepted records
// and writes a checkpoint, which keeps the next start short.
func (s *sidecar) close() error {
	s.backup.ReleaseHolds()
	var errs []error
	leftOpen := false
	for _, v := range s.volumes {
		v.close()
		leftOpen = leftOpen || v.leftOpen
	}
	errs = append(errs, s.host.Close())
	if leftOpen { // a replica is still writing to its disk directory
		return errors.Join(errs...)
	}
	return errors.Join(append(errs, s.disks.Close())...)
}
