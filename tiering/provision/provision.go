// Package provision creates a new volume from the backups in a bucket. It implements
// `remora restore`.
//
// The source is the bucket's data for the volume that was backed up. The destination stores the new
// volume's key, replica and Volume object; the caller implements it. A pin is a catalog entry that
// prevents a snapshot from being deleted. A lazy restore downloads only the metadata, and the new
// volume fetches its content later.
//
// Run works in these steps:
//
//  1. It selects a snapshot and, for a point in time, the shipped log to replay on top of it.
//  2. The destination checks that it can accept the volume. Nothing has been written so far.
//  3. Run pins the snapshot for the duration of the restore.
//  4. The destination durably records that a restore has begun, so that no pod starts on an empty
//     volume of that name.
//  5. Run builds the first replica. For a lazy restore it then adds a pin that does not expire.
//  6. The destination creates the Volume object. The volume exists only from this step on, so its
//     key and replica are always durable first.
package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// cacheBytes bounds the metadata cache of a restore. The store's default is sized for a sidecar.
const cacheBytes = 128 << 20

// Config describes one restore.
type Config struct {
	// Source reads the snapshots of the volume that was backed up.
	Source *catalogue.Client
	// Number selects a snapshot. If Number is 0, At selects the state to restore.
	Number pack.Number
	// At is the point in time to restore. Nil means the latest state in the bucket.
	At *time.Time
	// Name is the name of the new volume as users type it. It is recorded in the pins.
	Name string
	// Destination stores the new volume.
	Destination Destination
	// Lazy makes the restore lazy. Nil means that all content is downloaded.
	Lazy *Lazy
	// AcceptDataLoss creates the volume even if packs are missing or corrupt.
	AcceptDataLoss bool
	// OnUnpinned is called if the restore continues although the snapshot could not be pinned. It
	// may be nil.
	OnUnpinned func(error)
}

// Lazy holds what a lazily restored volume needs to read its content from the source later.
type Lazy struct {
	Bucket string // URL of the bucket
	Tenant string // namespace of the source volume
	Key    []byte // key of the source volume; nil if the source is not encrypted
}

// Destination stores the new volume. Run calls its methods in order, from one goroutine, and
// returns their errors unchanged.
type Destination interface {
	// Check returns an error if s cannot be restored to this destination. It writes nothing.
	Check(ctx context.Context, s *restore.Snapshot) error
	// Begin durably records that s is being restored, and excludes other restores to the same volume.
	Begin(ctx context.Context, s *restore.Snapshot) (PendingVolume, error)
}

// PendingVolume is a volume whose restore has begun. Run calls its methods in order, from one
// goroutine. After an error it calls only End.
type PendingVolume interface {
	// Place returns the file system, directory and identity of the first replica. If encrypted is
	// set, the result also has the new volume's keys, which must already be durable.
	Place(encrypted bool) (snapshot.Place, error)
	// Commit creates the Volume object for the durable replica r, which was restored from s.
	Commit(ctx context.Context, s *restore.Snapshot, r Replica) error
	// End allows other restores to the volume again. It removes the record that Begin wrote only if
	// committed is set.
	End(committed bool) error
}

// Replica identifies the first replica of the new volume.
type Replica struct {
	ID    diskdir.ID
	Disk  string // name of the disk directory
	KeyID string // empty if the volume is not encrypted
}

// Result describes a completed restore.
type Result struct {
	// Snapshot is the state that was restored.
	Snapshot *restore.Snapshot
	// Loss lists the data that could not be restored. It is nil unless Config.AcceptDataLoss is set.
	Loss *restore.DataLossError
}

// ErrPinRequired means that a lazy restore was refused because its snapshot could not be pinned.
var ErrPinRequired = errors.New("a lazy restore must pin the snapshot")

// UnfinishedError reports a failure after Destination.Begin. The volume was not created. Running
// the same restore again resumes it.
type UnfinishedError struct{ Err error }

func (e *UnfinishedError) Error() string { return e.Err.Error() }

func (e *UnfinishedError) Unwrap() error { return e.Err }

// Run restores a snapshot or a point in time to a new volume.
func Run(ctx context.Context, cfg Config) (Result, error) {
	s, err := cfg.find(ctx)
	if err != nil {
		return Result{}, err
	}
	if err := cfg.Destination.Check(ctx, s); err != nil {
		return Result{}, err
	}
	switch release, err := cfg.Source.Hold(ctx, s.Number, cfg.Name); {
	case err == nil:
		defer release()
	case errors.Is(err, catalogue.ErrNoSnapshot) || ctx.Err() != nil:
		return Result{}, err
	case cfg.Lazy != nil:
		return Result{}, fmt.Errorf("%w: %w", ErrPinRequired, err)
	case cfg.OnUnpinned != nil:
		// A restore must also work from a bucket that is full or read-only.
		cfg.OnUnpinned(err)
	}
	pending, err := cfg.Destination.Begin(ctx, s)
	if err != nil {
		return Result{}, err
	}
	loss, err := cfg.create(ctx, s, pending)
	if err != nil {
		return Result{}, errors.Join(&UnfinishedError{err}, pending.End(false))
	}
	return Result{Snapshot: s, Loss: loss}, pending.End(true)
}

// find returns the state that c selects.
func (c *Config) find(ctx context.Context) (*restore.Snapshot, error) {
	switch {
	case c.Number != 0:
		return restore.Find(ctx, c.Source, c.Number)
	case c.At != nil:
		return restore.At(ctx, c.Source, *c.At)
	}
	return restore.Latest(ctx, c.Source)
}

// create builds the first replica from s and commits the volume. It returns the accepted data loss,
// if any.
func (c *Config) create(ctx context.Context, s *restore.Snapshot, pending PendingVolume,
) (loss *restore.DataLossError, err error) {
	source := s.Source()
	place, err := pending.Place(source.Keys != nil)
	if err != nil {
		return nil, err
	}
	place.Rand, place.Logger, place.CacheBytes = rand.Reader, slog.New(slog.DiscardHandler), cacheBytes
	if c.AcceptDataLoss {
		place.AcceptDataLoss = func(lost *restore.DataLossError) { loss = lost }
	}
	if c.Lazy != nil {
		place.Origin = &pack.Origin{Bucket: c.Lazy.Bucket, Volume: s.Volume(), Number: s.Number,
			Tenant: c.Lazy.Tenant, Key: c.Lazy.Key, Pin: place.UID}
	}
	diskName, id, err := snapshot.CreateReplica(ctx, s, place)
	if err != nil {
		return nil, err
	}
	// Cancellation must not leave the replica or its pin behind without a volume.
	ctx = context.WithoutCancel(ctx)
	if c.Lazy != nil {
		if err := source.PinForever(ctx, s.Number, place.UID, c.Name); err != nil {
			return nil, err
		}
	}
	return loss, pending.Commit(ctx, s, Replica{ID: id, Disk: diskName, KeyID: place.Keys.ID()})
}
