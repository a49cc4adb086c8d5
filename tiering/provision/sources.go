package provision

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// Backup is a snapshot or a point in time in a bucket.
type Backup struct {
	Snapshot *restore.Snapshot
	// Name is the name of the new volume as users type it. It is recorded in the pins.
	Name string
	// Lazy returns the settings of a lazy restore, which downloads only the metadata. It is called after
	// Destination.Begin, and only if the snapshot is pinned. If Lazy or its result is nil, all content
	// is downloaded.
	Lazy func(context.Context) (*Lazy, error)
	// OnUnpinned is called if the snapshot exists but cannot be pinned, as in a full or read-only
	// bucket. If it returns nil, the restore continues and downloads all content.
	OnUnpinned func(error) error
	// OnDataLoss, if set, lets the restore complete although packs are missing or corrupt. It is called
	// with the loss before the replica is created.
	OnDataLoss func(*restore.DataLossError)

	pinned bool
}

// Lazy holds what a lazily restored volume needs to read its content from the source later.
type Lazy struct {
	Bucket string // URL of the bucket
	Tenant string // namespace of the source volume
	Key    []byte // key of the source volume; nil if the source is not encrypted
	// MustFit refuses the restore unless the disk has space for all content.
	MustFit bool
}

func (b *Backup) encrypted() bool { return b.Snapshot.Source().Keys != nil }

func (b *Backup) hold(ctx context.Context) (release func(), err error) {
	release, err = b.Snapshot.Source().Hold(ctx, b.Snapshot.Number, b.Name)
	if b.pinned = err == nil; b.pinned || errors.Is(err, catalogue.ErrNoSnapshot) || ctx.Err() != nil || b.OnUnpinned == nil {
		return release, err
	}
	return func() {}, b.OnUnpinned(err)
}

func (b *Backup) build(ctx context.Context, t Target) (r Replica, err error) {
	s := b.Snapshot
	t.AcceptDataLoss = b.OnDataLoss
	if err := b.setOrigin(ctx, &t.Place); err != nil {
		return r, err
	}
	if r.KeyID, r.Disk = t.Keys.ID(), t.DirName; t.Dir == nil {
		r.Disk, r.ID, err = snapshot.CreateReplica(ctx, s, t.Place)
	} else {
		r.ID, err = snapshot.CreateReplicaIn(ctx, s, t.Dir, t.Place, t.FSType)
	}
	if err != nil || t.Origin == nil {
		return r, err
	}
	ctx, cancel := shield(ctx)
	defer cancel()
	return r, s.Source().PinForever(ctx, s.Number, t.Origin.Pin, b.Name)
}

// setOrigin makes the restore into p lazy, if it should be.
func (b *Backup) setOrigin(ctx context.Context, p *snapshot.Place) error {
	if b.Lazy == nil || !b.pinned {
		return nil
	}
	lazy, err := b.Lazy(ctx)
	if err != nil || lazy == nil {
		return err
	}
	s := b.Snapshot
	if lazy.Key == nil && b.encrypted() {
		return fmt.Errorf("the key of the source volume %s is not available", s.Volume())
	}
	p.Origin = &pack.Origin{Bucket: lazy.Bucket, Volume: s.Volume(), Number: s.Number, Tenant: lazy.Tenant, Key: lazy.Key,
		Pin: p.UID, Epoch: s.Position.Epoch, Seq: s.Position.Seq - s.Records}
	if s.Volume() == pack.Volume(p.UID) { // each site of a volume needs its own pin
		p.Origin.Pin = pack.OriginPin(s.Volume(), p.Group.String())
	}
	p.MustFit = lazy.MustFit
	return nil
}

// Clone is the current state of a replica that this process serves. Its Target needs a Dir.
type Clone struct{ Of *snapshot.Queue }

func (c *Clone) encrypted() bool { return c.Of.Catalogue().Keys != nil }

// hold does nothing, because build freezes the source.
func (c *Clone) hold(context.Context) (func(), error) { return func() {}, nil }

func (c *Clone) build(ctx context.Context, t Target) (Replica, error) {
	id, err := c.Of.Clone(ctx, t.Dir, t.Place)
	return Replica{ID: id, Disk: t.DirName, KeyID: t.Keys.ID()}, err
}

// shieldFor is how long the last steps of a restore continue after it is canceled.
const shieldFor = 10 * time.Second

// shield returns a context that ends shieldFor after ctx, so that a cancellation does not leave a
// replica or its pin behind without a volume.
func shield(ctx context.Context) (context.Context, context.CancelFunc) {
	shielded, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(shieldFor, cancel) })
	return shielded, func() {
		stop()
		cancel()
	}
}
