package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrNotOwner means that a different owner of the volume uploads snapshots to this bucket.
var ErrNotOwner = errors.New("another owner of the volume uploads to this bucket")

// Begin allocates the next snapshot number and determines which data the bucket already has. It
// supersedes any unfinished upload, even one of another process, and reuses that upload's packs.
func Begin(ctx context.Context, cfg Config) (*Upload, error) {
	cfg.PackBlocks, cfg.Names = cmp.Or(cfg.PackBlocks, pack.MaxBlocks), cmp.Or(cfg.Names, 64)
	u := &Upload{cfg: cfg, catalogue: cfg.Catalogue(), reserved: cfg.Names, pages: map[string]pack.Page{},
		listPages: map[string]pack.ListPage{}, owners: map[record.Incarnation]pack.Owner{}}
	u.cfg.InlineBytes = min(cmp.Or(cfg.InlineBytes, pack.MaxManifest), pack.MaxManifest)
	owner, err := u.newestOwner()
	if err != nil {
		return nil, err
	}
	begun, err := u.catalogue.Begin(ctx, catalogue.Request{Name: cfg.Name, Owner: owner, Names: cfg.Names,
		Full: cfg.Full || cfg.Unrelated, Automatic: cfg.Automatic,
		SnapshotName: cfg.SnapshotName, Schedule: cfg.Schedule, Time: cfg.Time,
		Admit: func(last pack.Owner) error {
			if cfg.Unrelated {
				return nil
			}
			return Admit(cfg.Store, owner, last)
		}})
	if begun.Size > 0 {
		u.report(Usage{CatalogLimit, begun.Size, pack.MaxCatalog, fixCatalog})
	}
	if err != nil {
		return nil, err
	}
	u.number, u.base, u.paged = begun.Number, begun.Base, begun.Paged
	if begun.Base == 0 || cfg.Full || begun.NewOwner {
		err = u.writePointer(ctx)
	}
	if err != nil || cfg.Unrelated {
		return u, err
	}
	base, err := u.readBase(ctx, &begun)
	if err != nil {
		return u, err
	}
	u.basePages = len(base.Pages)
	for _, p := range base.PackList { // unlike the pages in an index, these were just read intact
		u.listPages[string(p.Hash)] = p
	}
	if err := checkOrder(base.Position, cfg.Store.Position()); err != nil || len(begun.Inherited) == 0 {
		return u, err
	}
	return u, u.inherit(ctx, begun, base, owner)
}

// Admit rejects an owner that has been replaced, and a clone of the volume whose history has
// diverged. Their snapshots would be treated as the newest and cause the correct snapshots to be
// pruned.
func Admit(s Source, owner, last pack.Owner) error {
	known, err := OwnerOf(s, last.Incarnation)
	if err == nil && (last.Epoch > owner.Epoch || known.Salt != nil && !known.Equal(last)) {
		err = fmt.Errorf("%w (epoch %d in the bucket, epoch %d here): take the snapshot where the pod runs now; "+
			"if this cluster is a clone of another and has no cold data, use a different prefix in the bucket URL",
			ErrNotOwner, last.Epoch, owner.Epoch)
	}
	return err
}

// writePointer stores the object that maps the encryption key to the volume, or the marker of an
// unencrypted volume. It runs before the first snapshot is committed.
func (u *Upload) writePointer(ctx context.Context) error {
	if u.cfg.Keys == nil {
		return u.catalogue.Mark(ctx)
	}
	b, err := pack.Pointer{Volume: u.cfg.Volume}.Seal(u.cfg.Keys, u.cfg.Rand)
	if err == nil {
		_, err = u.cfg.Bucket.PutNew(ctx, pack.PointerKey(u.cfg.Keys), bucket.Bytes(b))
	}
	if errors.Is(err, bucket.ErrExists) { // an earlier upload created the pointer
		err = nil
	}
	return err
}

// readBase returns the manifest of the newest stored snapshot, or an empty one if there is no usable
// manifest. It removes the packs that may be about to disappear from begun.Inherited.
func (u *Upload) readBase(ctx context.Context, begun *catalogue.Begun) (*pack.Manifest, error) {
	if begun.Base == 0 {
		return &pack.Manifest{}, nil
	}
	m, err := u.catalogue.Manifest(ctx, begun.Base)
	if err == nil || !u.unusable(err) {
		return m, err
	}
	if errors.Is(err, bucket.ErrNotFound) && !begun.BaseHasColdData {
		// The base may be in the middle of its deletion from a full bucket, which removes the
		// manifest first and the packs afterwards.
		begun.Inherited = slices.DeleteFunc(begun.Inherited, func(r pack.Range) bool { return r.Upload <= begun.Base })
	}
	return &pack.Manifest{}, nil
}

// inherit determines which existing packs and pages the upload reuses. If the same owner took the
// newest snapshot, that snapshot's position shows what has changed. After a change of owner, the
// snapshot may contain records that the volume has since lost, so the blocks are compared instead.
func (u *Upload) inherit(ctx context.Context, begun catalogue.Begun, base *pack.Manifest, owner pack.Owner) error {
	u.lost = begun.Lost
	if begun.Resumes || !base.Position.Equal(owner) || slices.ContainsFunc(base.Packs, u.isLost) {
		return u.reconcile(ctx, begun.Inherited, base)
	}
	u.since = meta.Change{Epoch: base.Position.Epoch, Seq: base.Position.Seq}
	if due, err := u.usageCheckDue(base); err != nil {
		return err
	} else if due {
		return u.reconcile(ctx, begun.Inherited, base)
	}
	u.packs, u.deadBlocks = append(make([]pack.Info, 0, len(base.Packs)+int(u.cfg.Names)), base.Packs...), base.DeadBlocks
	for _, p := range base.Pages {
		u.pages[string(p.Hash)] = p
	}
	return nil
}

// isLost reports whether the bucket scrub has found a pack to be missing or corrupt.
func (u *Upload) isLost(p pack.Info) bool { return p.ID.In(u.lost) }
