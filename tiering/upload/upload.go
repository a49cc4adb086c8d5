package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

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
	// Fetch brings blocks of a chunk that the store lacks, or has damaged; nil: they are an error. It is not called while the store stands still.
	Fetch  func(ctx context.Context, ino meta.Ino, chunk uint64, first, count uint32) error
	FS     disk.FS
	Dir    string    // where packs grow, in files without names: at most 20 MiB, and what Freeze reads
	Rand   io.Reader // salts
	Now    func() time.Time
	Logger *slog.Logger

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
	catalogue *catalogue.Client

	since    meta.Change          // everything up to it is in packs, but for what covered lacks
	covered  covered              // from reconcile to the end of the first pass; else nil
	packs    []pack.Info          // oldest first
	pages    map[string]pack.Page // that the bucket has, by their hashes
	next     uint32               // pack of this upload
	reserved uint32               // packs below it may be put
	pack     *growing             // nil: none was begun
	sender   sender
	read     [2]store.Content // the last that were read, for their memory
	owners   map[record.Incarnation]pack.Owner

	frozen  *store.Snapshot
	pending []*growing // of Freeze
}

// Run stores a snapshot of a source that does not change.
func Run(ctx context.Context, cfg Config) (s pack.Snapshot, err error) {
	u, err := Begin(ctx, cfg)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, u.Close()) }()
	if _, err = u.Pass(ctx); err != nil {
		return s, err
	}
	if u.frozen, err = cfg.Store.Snapshot(); err != nil {
		return s, err
	}
	return u.Finish(ctx)
}

// Number of the snapshot.
func (u *Upload) Number() pack.Number { return u.number }

// Pass sends what was written since the pass before, and returns how many bytes that were.
func (u *Upload) Pass(ctx context.Context) (int64, error) {
	since, err := u.reached()
	if err != nil {
		return 0, err
	}
	bytes := int64(0)
	for after := []byte(nil); ; {
		wants, next, err := u.changes(ctx, after, maxPart)
		if err != nil {
			return bytes, err
		}
		n, err := u.addAll(ctx, wants, false)
		if bytes += n; err != nil {
			return bytes, err
		}
		if after = next; after == nil {
			break
		}
	}
	grown, err := u.endPack()
	if err == nil && grown != nil {
		err = u.sender.send(ctx, u, grown)
	}
	if err != nil {
		return bytes, err
	}
	u.since, u.covered = since, nil
	return bytes, nil
}

// Freeze reads what was written since the last pass, if that is at most limit bytes; false: it is more, and nothing was done. The caller sees
// to it that nothing is applied to the store meanwhile. The snapshot is of this moment.
func (u *Upload) Freeze(ctx context.Context, limit int64) (bool, error) {
	if _, err := u.reached(); err != nil {
		return false, err
	}
	wants, next, err := u.changes(ctx, nil, limit)
	if err != nil || next != nil {
		return false, err
	}
	if _, err := u.addAll(ctx, wants, true); err != nil {
		return false, err
	}
	grown, err := u.endPack()
	if err != nil {
		return false, err
	}
	if grown != nil {
		u.pending = append(u.pending, grown)
	}
	u.frozen, err = u.cfg.Store.Snapshot()
	return err == nil, err
}

// reached is the newest change in the store. A snapshot is never older than one before it.
func (u *Upload) reached() (meta.Change, error) {
	at := applied(u.cfg.Store.Position())
	if later(u.since, at) {
		return at, fmt.Errorf("this replica is at %d/%d, behind the newest snapshot, which has %d/%d: try again when it has caught up", at.Epoch, at.Seq, u.since.Epoch, u.since.Seq)
	}
	return at, nil
}

// Finish stores the snapshot, and returns what the catalogue says of it.
func (u *Upload) Finish(ctx context.Context) (pack.Snapshot, error) {
	if u.frozen == nil {
		return pack.Snapshot{}, errors.New("finish an upload that was not frozen")
	}
	for len(u.pending) > 0 {
		grown := u.pending[0]
		u.pending = u.pending[1:]
		if err := u.sender.send(ctx, u, grown); err != nil {
			return pack.Snapshot{}, err
		}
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
	return u.catalogue.Commit(ctx, m, u.next)
}

// Close gives back what the upload holds. What a snapshot that is not finished has in the bucket is used by the next one.
func (u *Upload) Close() error {
	err := u.sender.wait()
	if u.frozen != nil {
		err = errors.Join(err, u.frozen.Close())
	}
	if u.pack != nil {
		err = errors.Join(err, u.pack.file.Close())
	}
	for _, p := range u.pending {
		err = errors.Join(err, p.file.Close())
	}
	u.frozen, u.pack, u.pending = nil, nil, nil
	return err
}

// applied is the newest change up to a position.
func applied(at store.Checkpoint) meta.Change {
	return meta.Change{Epoch: at.Acceptance.Epoch, Seq: at.Acceptance.Last}
}
