package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrOvertaken: a snapshot is never older than one before it.
var ErrOvertaken = errors.New("the bucket already has a snapshot of a later point in time")

// Config of an upload.
type Config struct {
	Bucket *bucket.Bucket
	Volume pack.Volume
	Name   string     // of the volume, for people
	Keys   *seal.Keys // of the volume; nil: sealing is off
	Class  string     // of the volume
	Size   int64      // of the volume, bytes; 0: not limited
	Full   bool       // everything is sent, whatever the bucket has
	// Automatic: nobody has asked for it; it lets content leave the disk.
	Automatic bool
	// SnapshotName and Schedule are kept in the catalogue; both may be empty.
	SnapshotName, Schedule string
	Time                   time.Time // of the snapshot's moment; zero: when it is stored
	Store                  Source
	FS                     disk.FS
	Dir                    string    // where packs grow, in files without names: at most 20 MiB
	Rand                   io.Reader // salts
	Now                    func() time.Time
	Logger                 *slog.Logger
	Throttle               func() // is called after each chunk, and may wait a moment; nil: full speed

	PackBlocks int    // from which on a pack is full, however few bytes it has; 0: what the format allows
	Names      uint32 // of packs that are reserved at a time; 0: 64
}

// Catalogue is the volume's.
func (c *Config) Catalogue() *catalogue.Client {
	return &catalogue.Client{Bucket: c.Bucket, Volume: c.Volume, Keys: c.Keys, Now: c.Now}
}

// Upload is one snapshot on its way. Its methods are called one at a time; after an error only Close.
type Upload struct {
	cfg       Config
	number    pack.Number
	base      pack.Number // the newest stored snapshot when the upload began
	catalogue *catalogue.Client

	deadBlocks int64 // see pack.Manifest

	since    meta.Change          // everything up to it is in packs, but for what covered lacks
	covered  covered              // nil without reconcile
	packs    []pack.Info          // oldest first
	pages    map[string]pack.Page // that the bucket has, by their hashes
	next     uint32               // pack of this upload
	reserved uint32               // packs below it may be put
	pack     *pendingPack         // nil: none was begun
	sender   sender
	read     [2]store.Content // the last that were read, for their memory
	owners   map[record.Incarnation]pack.Owner
}

// Run stores a snapshot of a source that does not change.
func Run(ctx context.Context, cfg Config) (s pack.Snapshot, err error) {
	defer func() {
		if errors.Is(err, bucket.ErrNoRoom) { // the next attempt may fit once the garbage is gone
			_, _ = cfg.Catalogue().Sweep(ctx, catalogue.SweepOptions{Now: true})
		}
	}()
	u, err := Begin(ctx, cfg)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, u.Close()) }()
	if s, err = u.Finish(ctx); errors.Is(err, bucket.ErrNoRoom) {
		// Deleting an older snapshot must free space for the next attempt. If the bucket refuses this
		// write, too, remora snapshot delete reports that this upload holds the packs.
		_ = u.catalogue.ReleaseUnused(ctx, u.number, u.packs)
	}
	return s, err
}

// Number of the snapshot.
func (u *Upload) Number() pack.Number { return u.number }

// content sends the blocks that the bucket lacks.
func (u *Upload) content(ctx context.Context) error {
	if at := applied(u.cfg.Store.Position()); later(u.since, at) {
		return fmt.Errorf("%w: epoch/sequence is %d/%d in the bucket and %d/%d in this snapshot",
			ErrOvertaken, u.since.Epoch, u.since.Seq, at.Epoch, at.Seq)
	}
	for after := []byte(nil); ; {
		wants, next, err := u.changes(ctx, after)
		if err == nil {
			err = u.addAll(ctx, wants)
		}
		if err != nil {
			return err
		}
		if after = next; after == nil {
			return u.sendPack(ctx)
		}
	}
}

// sendPack ends the pack that grows, if there is one, and sends it.
func (u *Upload) sendPack(ctx context.Context) error {
	finished, err := u.endPack()
	if err != nil || finished == nil {
		return err
	}
	return u.sender.send(ctx, u, finished)
}

// Finish stores the snapshot, and returns what the catalogue says of it.
func (u *Upload) Finish(ctx context.Context) (pack.Snapshot, error) {
	if err := u.content(ctx); err != nil {
		return pack.Snapshot{}, err
	}
	m, err := u.manifest(ctx)
	if err == nil {
		err = u.sender.wait()
	}
	if err != nil {
		return pack.Snapshot{}, err
	}
	key := u.cfg.Volume.Manifest(u.number)
	b, err := m.Seal(key, u.cfg.Keys, u.cfg.Rand)
	if err != nil {
		return pack.Snapshot{}, err
	}
	if _, err = u.cfg.Bucket.PutNew(ctx, key, bucket.Bytes(b)); err != nil {
		return pack.Snapshot{}, err
	}
	if err := u.checkNewPacks(ctx, m); err != nil {
		return pack.Snapshot{}, err
	}
	return u.catalogue.Commit(ctx, m, u.next)
}

// checkNewPacks fails if a pack that no stored snapshot protects has disappeared. In a full bucket,
// an upload is aborted by deleting these packs, because the catalogue cannot be written.
func (u *Upload) checkNewPacks(ctx context.Context, m *pack.Manifest) error {
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(indexRequests)
	for _, p := range m.Packs {
		if p.ID.Upload > u.base {
			requests.Go(func() error {
				_, err := u.cfg.Bucket.Head(ctx, u.cfg.Volume.Pack(p.ID))
				return err
			})
		}
	}
	return requests.Wait()
}

// Close gives back what the upload holds. What a snapshot that is not finished has in the bucket is used by the next one.
func (u *Upload) Close() error {
	err := u.sender.wait()
	if u.pack != nil {
		err = errors.Join(err, u.pack.file.Close())
	}
	u.pack = nil
	return err
}

// applied is the newest change up to a position.
func applied(at store.Checkpoint) meta.Change {
	return meta.Change{Epoch: at.Acceptance.Epoch, Seq: at.Acceptance.Last}
}
