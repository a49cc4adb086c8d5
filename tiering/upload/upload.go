package upload

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrOvertaken means that the bucket has a snapshot of a later state. Snapshots must be stored in
// the order of their states.
var ErrOvertaken = errors.New("the bucket already has a snapshot of a later point in time")

// Config configures an upload.
type Config struct {
	Bucket *bucket.Bucket
	Volume pack.Volume
	Name   string     // volume name, for display
	Keys   *seal.Keys // volume keys; nil if the volume is unencrypted
	Class  string     // class of the volume
	Size   int64      // volume size in bytes; 0 means unlimited
	Full   bool       // upload everything instead of only the changes
	Writer catalogue.Writer
	// Unrelated means that the earlier uploads were of another history, so the upload neither reuses
	// nor has to follow them. It must not be set for a volume that has replicas.
	Unrelated bool
	// Automatic marks a snapshot that no user requested, such as one that allows eviction.
	Automatic bool
	Reverted  bool // the snapshot is the result of a revert
	// SnapshotName and Schedule are recorded in the catalog. Both may be empty.
	SnapshotName, Schedule string
	Time                   time.Time // point in time of the snapshot; zero means the upload time
	Store                  Source
	FS                     disk.FS
	Dir                    string    // directory for unlinked temporary pack files of up to 20 MiB
	Rand                   io.Reader // source of salts
	Now                    func() time.Time
	Logger                 *slog.Logger
	Throttle               func() // called after at most 1 MiB and may sleep; nil means full speed
	// Pace, if set, blocks until the upload may read another n bytes.
	Pace func(ctx context.Context, n int64)

	// MayPage reports whether every replica of the volume can read a paged manifest. nil means false.
	MayPage func() bool
	// OnUsage, if set, receives the volume's usage of each limit whenever an upload has computed it.
	OnUsage func(Usage)

	// InlineBytes is the size of JSON above which a manifest is paged; 0 means pack.MaxManifest.
	InlineBytes int64
	PackBlocks  int    // block count at which a pack is full; 0 means the format's limit
	Names       uint32 // number of pack names to reserve at a time; 0 means 64
}

// Catalogue returns a client for the volume's catalog.
func (c *Config) Catalogue() *catalogue.Client {
	return &catalogue.Client{Bucket: c.Bucket, Volume: c.Volume, Keys: c.Keys, Now: c.Now, Writer: c.Writer}
}

// Upload is a snapshot upload in progress. It is not safe for concurrent use. After an error, only
// Close may be called.
type Upload struct {
	cfg       Config
	number    pack.Number
	base      pack.Number // the newest stored snapshot when the upload began
	lost      []pack.ID   // see catalogue.Begun.Lost
	catalogue *catalogue.Client

	basePages   int                      // number of metadata pages of base
	listPages   map[string]pack.ListPage // pages of the pack list of base, by hash
	paged       bool                     // the catalog already lists a paged manifest
	deadBlocks  int64                    // see pack.Manifest.DeadBlocks
	listedBytes int64                    // estimated memory of the new manifest's pages

	since    meta.Change          // packs have all changes up to here, except gaps in covered
	covered  *covered             // nil unless reconcile has run
	packs    []pack.Info          // oldest first
	pages    map[string]pack.Page // pages that the bucket has, by hash
	next     uint32               // number of this upload's next pack
	reserved uint32               // pack numbers below this one are reserved
	pack     *pendingPack         // pack being written, or nil
	sender   sender
	read     [2]batch // reusable read buffers
	owners   map[record.Incarnation]pack.Owner
}

// Run uploads a snapshot of cfg.Store, which must not change during the upload.
func Run(ctx context.Context, cfg Config) (s pack.Snapshot, err error) {
	defer func() {
		if errors.Is(err, bucket.ErrNoRoom) { // deleting garbage may free space for the next attempt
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

// Number returns the number of the snapshot.
func (u *Upload) Number() pack.Number { return u.number }

// content uploads the blocks that the bucket does not have yet.
func (u *Upload) content(ctx context.Context) error {
	for after := []byte(nil); ; {
		wants, next, err := u.changes(ctx, after)
		if err == nil {
			err = u.addAll(ctx, wants)
		}
		if err == nil {
			err = u.checkPacks(0)
		}
		if err != nil {
			return err
		}
		if after = next; after == nil {
			return u.sendPack(ctx)
		}
	}
}

// sendPack finishes the pending pack, if any, and starts uploading it.
func (u *Upload) sendPack(ctx context.Context) error {
	finished, err := u.endPack()
	if err != nil || finished == nil {
		return err
	}
	return u.sender.send(ctx, u, finished)
}

// Finish uploads and commits the snapshot, and returns its catalog entry. It returns
// pack.ErrTooLarge as soon as it knows that the snapshot exceeds a limit.
func (u *Upload) Finish(ctx context.Context) (pack.Snapshot, error) {
	if err := u.checkLimits(ctx); err != nil {
		return pack.Snapshot{}, err
	}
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
// an upload is aborted by deleting these packs, because the catalog cannot be written.
func (u *Upload) checkNewPacks(ctx context.Context, m *pack.Manifest) error {
	requests, ctx := panics.WithContext(ctx)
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

// Close releases the upload's resources. The next upload reuses the packs of an unfinished one.
func (u *Upload) Close() error {
	err := u.sender.wait()
	if u.pack != nil {
		err = errors.Join(err, u.pack.file.Close())
	}
	u.pack = nil
	return err
}

// applied returns the last change that a checkpoint includes.
func applied(at store.Checkpoint) meta.Change {
	return meta.Change{Epoch: at.Acceptance.Epoch, Seq: at.Acceptance.Last}
}
