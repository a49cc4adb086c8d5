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

	"github.com/remora-storage/remora/cachefs/meta"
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
	manifests manifestReads
	snapshot  atomic.Pointer[restore.Snapshot]
	confirmed bool        // this process has confirmed the pin; guarded by Tier.rounding
	leaving   atomic.Bool // the pin may have been released on purpose; changed under Tier.rounding
}

// position returns the last change that the snapshot contains, if that is known without a request.
func (o *origin) position() (at meta.Change, known bool) {
	if from := o.snapshot.Load(); from != nil {
		return changeOf(from), true
	}
	return meta.Change{Epoch: o.Epoch, Seq: o.Seq}, o.Epoch != 0
}

// setOrigin makes o, which may be nil, the replica's origin.
func (t *Tier) setOrigin(o *origin) {
	t.origin.Store(o)
	select {
	case t.meter.begun <- struct{}{}:
	default:
	}
}

// readOrigin reads an origin file. It returns nil if the file does not exist.
func readOrigin(cfg *Config, path string) (*origin, error) {
	b, err := readFile(cfg.FS, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var o *origin
	if err == nil {
		o, err = decodeOrigin(cfg, b)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return o, nil
}

// decodeOrigin decodes the content of an origin file. It overwrites file.
func decodeOrigin(cfg *Config, file []byte) (_ *origin, err error) {
	o := &origin{}
	o.Origin, err = pack.OpenOrigin(file, cfg.Catalogue.Keys)
	o.source = &catalogue.Client{Bucket: cfg.Catalogue.Bucket, Volume: o.Volume, Now: cfg.Catalogue.Now}
	if err == nil && o.Key != nil {
		o.source.Keys, err = seal.New(o.Key, o.Tenant)
	}
	return o, err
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
		m, err := o.manifests.read(ctx, o.source, o.Number)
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
	if o == nil || !s.Filler.Complete() || s.Counts().EvictedBytes > 0 && t.pinned == nil || len(s.Freezer.Frozen()) > 0 {
		return nil
	}
	if err := t.cfg.Replica.Checkpoint(ctx); err != nil {
		return err
	}
	o.confirmed = false
	o.leaving.Store(true)
	if err := disk.ReplaceFile(t.cfg.FS, t.path(leavingFile), nil); err != nil {
		return err
	}
	if err := o.source.Unpin(ctx, o.Number, o.Pin); err != nil {
		return err
	}
	t.origin.Store(nil)
	t.cfg.Logger.Info("lazy restore complete, released the source snapshot")
	if err := errors.Join(t.unshareOrigin(t.cfg.ID), t.removeDurably(pack.OriginFile)); err != nil {
		return err
	}
	return t.removeDurably(leavingFile)
}
