package sidecar

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/internal/failure"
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
	if err = s.serve(ctx); err != nil && s.continueRemotely(ctx) {
		err = fmt.Errorf("%w: %w", ErrRestart, err)
	}
	if closeErr := s.close(); err == nil {
		err = closeErr
	} else if closeErr != nil && errors.Is(err, ErrRestart) {
		cfg.Logger.Warn("cannot close the volumes cleanly before a restart", "err", closeErr)
	}
	stopHTTP()
	return errors.Join(err, s.closeTrace())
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
	errs = append(errs, s.host.Close()) // also ends the ownership of shared volumes
	s.shared.stop()
	s.shared.running.Wait()
	if leftOpen { // a replica is still writing to its disk directory
		return errors.Join(errs...)
	}
	return errors.Join(append(errs, s.disks.Close())...)
}
