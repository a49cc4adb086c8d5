package cold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// origin is the snapshot that the replica was lazily restored from.
type origin struct {
	pack.Origin
	source    *catalogue.Client
	snapshot  atomic.Pointer[restore.Snapshot]
	confirmed bool // this process has confirmed the pin; guarded by Tier.rounding
	leaving   bool // the pin was released on purpose; guarded by Tier.rounding
}

// readOrigin reads an origin file. It returns nil if the file does not exist.
func readOrigin(cfg *Config, path string) (*origin, error) {
	b, err := readFile(cfg.FS, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	o := &origin{}
	if err == nil {
		o.Origin, err = pack.OpenOrigin(b, cfg.Catalogue.Keys)
	}
	o.source = &catalogue.Client{Bucket: cfg.Catalogue.Bucket, Volume: o.Volume, Now: cfg.Catalogue.Now}
	if err == nil && o.Key != nil {
		o.source.Keys, err = seal.New(o.Key, o.Tenant)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return o, nil
}

func readFile(from disk.FS, path string) ([]byte, error) {
	f, err := from.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

var errNoOrigin = errors.New("the source volume was not found in this bucket; check the bucket URL")

// open returns the origin snapshot, prepared for reading into the store s.
func (o *origin) open(ctx context.Context, s *store.Store) (*restore.Snapshot, error) {
	if o.snapshot.Load() == nil {
		m, err := o.source.Manifest(ctx, o.Number)
		if errors.Is(err, bucket.ErrNotFound) {
			if _, errCatalogue := o.source.Catalogue(ctx); errors.Is(errCatalogue, catalogue.ErrNoSnapshot) {
				err = fmt.Errorf("%w: %w", errNoOrigin, err)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("the volume was restored from the bucket %s and still depends on it: %w",
				o.Bucket, err)
		}
		o.snapshot.CompareAndSwap(nil, restore.New(o.source, m))
	}
	snapshot := o.snapshot.Load()
	snapshot.SaltsFrom(s)
	return snapshot, nil
}

// openPinned is like open, but first confirms the pin so that blocks can be evicted to the origin.
// It returns nil if the pin is gone. The caller must hold Tier.rounding.
func (o *origin) openPinned(ctx context.Context, s *store.Store) (*restore.Snapshot, error) {
	c, err := o.source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	entry := cmp.Or(c.Find(o.Number), &pack.Snapshot{})
	i := slices.IndexFunc(entry.Pins, func(p pack.Pin) bool { return p.ID == o.Pin })
	if i < 0 {
		return nil, nil
	}
	if !o.confirmed { // after this write, no delayed earlier Unpin can take effect
		if err := o.source.PinForever(ctx, o.Number, o.Pin, entry.Pins[i].For); err != nil {
			return nil, err
		}
		o.confirmed = true
	}
	return o.open(ctx, s)
}

// leaveOrigin unpins the origin snapshot once no block depends on it. The caller must hold
// t.rounding.
func (t *Tier) leaveOrigin(ctx context.Context, s *store.Store) error {
	o := t.origin.Load()
	if o == nil || !s.Complete() || s.Counts().EvictedBytes > 0 && t.pinned == nil || len(s.Frozen()) > 0 {
		return nil
	}
	if err := t.cfg.Replica.Checkpoint(ctx); err != nil {
		return err
	}
	o.confirmed, o.leaving = false, true
	if err := o.source.Unpin(ctx, o.Number, o.Pin); err != nil {
		return err
	}
	t.origin.Store(nil)
	t.cfg.Logger.Info("lazy restore complete, released the source snapshot")
	errShared := t.unshareOrigin(t.cfg.ID)
	err := t.cfg.FS.Remove(t.cfg.FS.PathJoin(t.cfg.Dir, pack.OriginFile))
	return errors.Join(errShared, err, disk.SyncDir(t.cfg.FS, t.cfg.Dir))
}
