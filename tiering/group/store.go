package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// retryTimeout is how long Store retries an error that may be permanent, such as a deleted pod.
const retryTimeout = 5 * time.Minute

// warnEvery is the minimum interval between warnings about why Store is waiting.
const warnEvery = 30 * time.Second

// ErrWaiting matches the warnings that no longer apply once Store returns.
var ErrWaiting = errors.New("waiting")

var errUploading = errors.New("the snapshot is uploading")

// Store blocks until the group that Take froze is in the bucket, and waits out bucket outages.
// Another process can continue the work from the same Group value. A caller that aborts must call
// Discard.
func (s *Snapshot) Store(ctx context.Context) error {
	for _, p := range s.parts() {
		err := s.retry(ctx, func() error { return s.locate(ctx, p) })
		if err == nil {
			err = s.retry(ctx, func() error { return s.Inventory.Register(ctx, p.Volume.Volume, p.RecoveryKey) })
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", p.Name, err)
		}
	}
	return s.retry(ctx, func() error { return s.Inventory.Add(ctx, s.Group) })
}

// locate checks whether a member is stored and records its snapshot number. Only the bucket can
// confirm that the member is stored, but the sidecar is trusted if it reports that it is not.
func (s *Snapshot) locate(ctx context.Context, p part) error {
	a, errRequest := s.request(ctx, p, snapshotapi.Request{Op: snapshotapi.Status, Name: s.Name})
	switch {
	case errRequest != nil || a.Phase == string(pack.Stored):
	case a.Phase == "failed":
		return fmt.Errorf("%w: %s", catalogue.ErrNoSnapshot, a.Error)
	case a.Error != "":
		return fmt.Errorf("%w, and the last attempt failed: %w", errUploading, a.Err())
	default:
		return errUploading
	}
	err := s.Inventory.Locate(ctx, p.Volume.Volume, s.Name, &s.Members[p.index])
	unknown := errors.Is(errRequest, snapshotapi.ErrNotFound)
	const left = "the snapshot was taken on a node where its pod no longer runs"
	switch {
	case unknown && errors.Is(err, inventory.ErrOvertaken):
		return fmt.Errorf("%s: %w", left, err)
	case unknown && errors.Is(err, catalogue.ErrNoSnapshot):
		return fmt.Errorf("%s; that node has %.0f min to upload it", left, retryTimeout.Minutes())
	// The pod's next sidecar, or a keeper, may still finish the upload.
	case errRequest != nil && errors.Is(err, catalogue.ErrNoSnapshot):
		return errRequest
	}
	return err
}

func (s *Snapshot) retry(ctx context.Context, try func() error) error {
	began, lastTransient, warned, lastWarning := time.Now(), time.Now(), time.Time{}, ""
	for {
		err := try()
		if errors.Is(err, errUploading) || bucket.Temporary(err) {
			lastTransient = time.Now()
		}
		if err == nil || errors.Is(err, inventory.ErrExists) || errors.Is(err, catalogue.ErrNoSnapshot) ||
			time.Since(lastTransient) > retryTimeout || ctx.Err() != nil {
			return err
		}
		normal := errors.Is(errUploading, err) // only the bare error: one that wraps it carries a failure
		if !normal && err.Error() != lastWarning && time.Since(warned) >= warnEvery {
			warned, lastWarning = time.Now(), err.Error()
			s.Warn(fmt.Errorf("%w: %w", ErrWaiting, err))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(10*time.Millisecond+time.Since(began)/5, 5*time.Second)):
		}
	}
}
