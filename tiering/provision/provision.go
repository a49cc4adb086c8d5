// Package provision creates the first replica of a restored or cloned volume. `remora restore`, a pod's
// sidecar and a keeper's clone all use it.
//
// The source is a Backup in a bucket, or a Clone of a local replica. The destination stores the new
// volume's key, replica and Volume object; the caller implements it. Run works in these steps:
//
//  1. The destination checks that it can accept the volume. Nothing has been written so far.
//  2. The source is protected from deletion for the duration of the restore.
//  3. The destination durably records that a restore has begun, so that no pod starts on an empty
//     volume of that name.
//  4. The source builds the first replica. A lazy restore then adds a pin that does not expire.
//  5. The destination adds the replica to the Volume object. The volume has content only from this
//     step on, so its key and replica are always durable first.
package provision

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// Source is the content of the new volume: a *Backup or a *Clone.
type Source interface {
	encrypted() bool
	// hold protects the content from deletion until release is called.
	hold(ctx context.Context) (release func(), err error)
	// build creates the durable first replica.
	build(ctx context.Context, t Target) (Replica, error)
}

// Destination stores the new volume. Run calls its methods in order, from one goroutine, and
// returns their errors unchanged.
type Destination interface {
	// Check returns an error if the source cannot be restored to this destination. It writes nothing.
	Check(ctx context.Context) error
	// Begin durably records that the restore has begun, and excludes other restores to the same volume.
	Begin(ctx context.Context) (PendingVolume, error)
}

// PendingVolume is a volume whose restore has begun. Run calls its methods in order, from one
// goroutine. After an error it calls only End.
type PendingVolume interface {
	// Place returns where the first replica is created. If encrypted is set, the result has the new
	// volume's keys, which must already be durable.
	Place(ctx context.Context, encrypted bool) (Target, error)
	// Commit makes the durable replica r the volume's first member.
	Commit(ctx context.Context, r Replica) error
	// End allows other restores to the volume again. It removes the record that Begin wrote only if
	// committed is set.
	End(committed bool) error
}

// Target is the location and identity of the first replica.
type Target struct {
	snapshot.Place
	// Dir is a disk directory that the caller serves, and DirName is its name. If Dir is nil, a Backup
	// creates a directory in Place.Disks.
	Dir     *diskdir.Dir
	DirName string
	// FSType is the file system that the volume must contain if Dir is set; "" means files.
	FSType string
}

// Replica identifies the first replica of the new volume.
type Replica struct {
	ID    diskdir.ID
	Disk  string // name of the disk directory
	KeyID string // empty if the volume is not encrypted
}

// UnfinishedError reports a failure after Destination.Begin. The volume has no content yet. Running
// the same restore again resumes it.
type UnfinishedError struct{ Err error }

func (e *UnfinishedError) Error() string { return e.Err.Error() }

func (e *UnfinishedError) Unwrap() error { return e.Err }

// Run gives a new volume the content of a source.
func Run(ctx context.Context, from Source, to Destination) error {
	if err := to.Check(ctx); err != nil {
		return err
	}
	release, err := from.hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	pending, err := to.Begin(ctx)
	if err != nil {
		return err
	}
	if err := create(ctx, from, pending); err != nil {
		return errors.Join(&UnfinishedError{err}, pending.End(false))
	}
	return pending.End(true)
}

func create(ctx context.Context, from Source, pending PendingVolume) error {
	target, err := pending.Place(ctx, from.encrypted())
	if err != nil {
		return err
	}
	replica, err := from.build(ctx, target)
	if err != nil {
		return err
	}
	ctx, cancel := shield(ctx)
	defer cancel()
	return pending.Commit(ctx, replica)
}
