package catalogue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrStillListed means that a snapshot's objects were deleted from a full bucket, but the bucket
// still rejects the catalog update. It is returned together with bucket.ErrNoRoom. Repeating the
// deletion later completes it.
var ErrStillListed = errors.New("the snapshot's objects are deleted, but it stays listed until the bucket " +
	"accepts writes")

// refusedEdit is the error of a catalog update that a full bucket rejected.
type refusedEdit struct {
	error
	garbage  []pack.Garbage // garbage that the update would have added
	shipping pack.Segments  // segments held for the newest chain before the update
}

func (e *refusedEdit) Unwrap() error { return e.error }

// editToDelete is like edit, for a change that removes snapshots. It also works in a bucket that is
// over its quota, which rejects every PUT but allows DELETE. In that case it takes the following
// steps, and retries the edit after each one so that every step is based on a current catalog:
//
//  1. Delete the existing garbage, regardless of its age.
//  2. Delete the manifests of the snapshots. The missing manifest stands in for the catalog update,
//     because pins and uploads check for the manifest after they have written the catalog. Either
//     the next edit sees the pin or upload, or the pin or upload sees that the snapshot is gone.
//  3. Delete the packs and segments that no other snapshot holds.
//
// An unfinished upload has no manifest. Its packs are deleted one per edit, and the uploader checks
// that they exist before it commits.
func (cl *Client) editToDelete(ctx context.Context, force bool, change func(*pack.Catalogue) error) error {
	err := cl.edit(ctx, change)
	if !errors.Is(err, bucket.ErrNoRoom) {
		return err
	}
	if _, err := cl.Sweep(ctx, SweepOptions{Now: true}); err != nil {
		return err
	}
	d := &directDelete{cl: cl, force: force, change: change, deleted: map[string]bool{},
		manifests: map[string][]byte{}}
	if d.gone, err = cl.withoutManifest(ctx); err != nil {
		return err
	}
	for {
		err := cl.edit(ctx, d.apply)
		refused, full := errors.AsType[*refusedEdit](err)
		switch {
		case err == nil: // the bucket is nearly full, so skip the grace period
			_, err = cl.Sweep(ctx, SweepOptions{Now: true})
			return err
		case !full:
			return errors.Join(err, d.undo(ctx))
		}
		if progress, err := d.step(ctx, refused); err != nil {
			return err
		} else if !progress {
			return fmt.Errorf("%w: %w", ErrStillListed, refused.error)
		}
	}
}

// deletedKeyBytes estimates the memory of an entry of directDelete.deleted.
const deletedKeyBytes = 128

// directDelete deletes objects before the catalog marks them as garbage.
type directDelete struct {
	cl     *Client
	force  bool
	change func(*pack.Catalogue) error

	gone      []pack.Number     // snapshots that an earlier directDelete could not remove from the catalog
	aborts    bool              // the change removes an unfinished upload
	coldPin   pack.Number       // oldest snapshot that a replica has pinned, or 0
	deleted   map[string]bool   // keys of the objects deleted so far
	manifests map[string][]byte // deleted manifests, kept for undo until a pack is deleted

	manifestBytes int64 // total size of manifests
}

// apply applies d.change and also removes the snapshots in d.gone, which would otherwise keep
// shared packs alive.
func (d *directDelete) apply(c *pack.Catalogue) error {
	unfinished := func(s pack.Snapshot) bool { return s.Phase == pack.Uploading }
	uploading := slices.ContainsFunc(c.Snapshots, unfinished)
	if err := d.change(c); err != nil {
		return err
	}
	d.aborts, d.coldPin = uploading && !slices.ContainsFunc(c.Snapshots, unfinished), 0
	for _, n := range d.gone {
		if s := c.Find(n); s != nil && !d.cl.hasReader(s) {
			d.cl.removeWithLog(c, s)
		}
	}
	if i := slices.IndexFunc(c.Snapshots, hasColdData); i >= 0 {
		d.coldPin = c.Snapshots[i].Number
	}
	return nil
}

func hasColdData(s pack.Snapshot) bool {
	return slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return p.Replica != "" })
}

// hasReader reports whether a restore or a volume has pinned s. Such a reader may still have the
// manifest in memory.
func (cl *Client) hasReader(s *pack.Snapshot) bool {
	return slices.ContainsFunc(s.PinsAt(cl.now()), func(p pack.Pin) bool {
		return p.ID != pack.LogPin && p.ID != GroupPin+p.For
	})
}

// step deletes the next batch of objects and reports whether there were any.
func (d *directDelete) step(ctx context.Context, refused *refusedEdit) (progress bool, err error) {
	if progress, err = d.deleteManifests(ctx, refused); progress || err != nil {
		return progress, err
	}
	clear(d.manifests)
	d.manifestBytes = 0
	for _, g := range refused.garbage {
		// A running log shipper may still assign its held segments to its next base snapshot.
		if g.Segments.Epoch == refused.shipping.Epoch {
			g.Segments.End = min(g.Segments.End, refused.shipping.First)
		}
		for key := range g.Keys(d.cl.Volume) {
			if d.deleted[key] {
				continue
			}
			if err := readbudget.Hold(ctx, readbudget.Deleted, int64(len(d.deleted))*deletedKeyBytes); err != nil {
				return false, err
			}
			var swept Swept
			if err := d.cl.sweepObject(ctx, key, SweepOptions{}, &swept); err != nil {
				return false, err
			}
			if d.deleted[key], progress = true, true; d.aborts && swept.Objects > 0 {
				return true, nil
			}
		}
	}
	return progress, nil
}

func (d *directDelete) deleteManifests(ctx context.Context, refused *refusedEdit) (progress bool, _ error) {
	// A replica releases its old snapshot with the same write that pins a newer one, so it could not
	// back out if the newer one turned out to be gone.
	if d.coldPin != 0 && !d.force && !d.aborts && slices.ContainsFunc(refused.garbage, func(g pack.Garbage) bool {
		return g.Manifest > d.coldPin && !slices.Contains(d.gone, g.Manifest)
	}) {
		return false, fmt.Errorf("%w; until it accepts writes, snapshots newer than @%d cannot be deleted, because "+
			"cold data may be moving to them: delete older snapshots, or raise the quota", refused.error, d.coldPin)
	}
	for _, g := range refused.garbage {
		key := d.cl.Volume.Manifest(g.Manifest)
		if g.Manifest == 0 || d.deleted[key] {
			continue
		}
		content, _, err := d.cl.Bucket.GetAll(ctx, key, pack.MaxDocument)
		if err == nil {
			d.manifestBytes += int64(len(content))
			err = readbudget.Hold(ctx, readbudget.Undo, d.manifestBytes)
		}
		if err == nil {
			d.manifests[key] = content
		} else if !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, bucket.ErrDamaged) {
			return false, err
		}
		if err := d.cl.sweepObject(ctx, key, SweepOptions{}, &Swept{}); err != nil {
			return false, err
		}
		d.deleted[key], progress = true, true
	}
	return progress, nil
}

// undo restores the deleted manifests if no pack has been deleted yet. It is needed when a pin was
// added just before the manifests were deleted.
func (d *directDelete) undo(ctx context.Context) (err error) {
	for key, content := range d.manifests {
		_, errPut := d.cl.Bucket.PutNew(context.WithoutCancel(ctx), key, bucket.Bytes(content))
		err = errors.Join(err, errPut)
	}
	return err
}

// withoutManifest returns the stored snapshots whose manifest does not exist.
func (cl *Client) withoutManifest(ctx context.Context) (numbers []pack.Number, _ error) {
	c, _, err := cl.read(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range c.Snapshots {
		if ok, err := cl.exists(ctx, cl.Volume.Manifest(s.Number)); err != nil {
			return nil, err
		} else if !ok && s.Phase == pack.Stored {
			numbers = append(numbers, s.Number)
		}
	}
	return numbers, nil
}

// FinishDeletes completes the deletions that ended with ErrStillListed and returns their snapshot
// numbers. It removes only unpinned snapshots that have no objects left, not snapshots that merely
// lost their manifest.
func (cl *Client) FinishDeletes(ctx context.Context) (removed []pack.Number, _ error) {
	gone, err := cl.withoutManifest(ctx)
	if err != nil || len(gone) == 0 {
		return nil, err
	}
	err = cl.edit(ctx, func(c *pack.Catalogue) error {
		removed = nil
		for _, n := range gone {
			s := c.Find(n)
			if s == nil || len(s.PinsAt(cl.now())) > 0 {
				continue
			}
			if left, err := cl.hasOwnPacks(ctx, c, n, gone); err != nil {
				return err
			} else if !left {
				cl.removeWithLog(c, s)
				removed = append(removed, n)
			}
		}
		if removed == nil {
			return errDone
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return removed, nil
}

// hasOwnPacks reports whether a pack still exists that is held by snapshot n and by no snapshot
// outside of gone.
func (cl *Client) hasOwnPacks(ctx context.Context, c *pack.Catalogue, n pack.Number, gone []pack.Number,
) (bool, error) {
	for _, h := range c.Packs {
		shared := func(s pack.Snapshot) bool { return h.By(s.Number) && !slices.Contains(gone, s.Number) }
		if !h.By(n) || slices.ContainsFunc(c.Snapshots, shared) {
			continue
		}
		for id := range h.IDs() {
			if ok, err := cl.exists(ctx, cl.Volume.Pack(id)); ok || err != nil {
				return ok, err
			}
		}
	}
	return false, nil
}
