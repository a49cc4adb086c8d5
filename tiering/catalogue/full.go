package catalogue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrStillListed means that the objects of a snapshot were deleted from a full bucket, which still
// refuses to store the catalogue. It comes with bucket.ErrNoRoom. Repeating the deletion completes it.
var ErrStillListed = errors.New("the snapshot's objects are deleted, but it stays listed until the bucket " +
	"accepts writes")

// refusedEdit is the error of an edit that a full bucket has refused.
type refusedEdit struct {
	error
	garbage  []pack.Garbage // that the edit would have added
	shipping pack.Segments  // that were held for the newest chain before the edit
}

func (e *refusedEdit) Unwrap() error { return e.error }

// editToDelete is edit for a change that removes snapshots. It also works in a bucket that is over
// its quota, which refuses every PUT and allows DELETE. There it takes these steps, and retries the
// edit after each, so that every step is decided on a current catalogue:
//
//  1. Delete the existing garbage, however young it is.
//  2. Delete the manifests of the snapshots. A missing manifest takes the place of the catalogue
//     write: pins and uploads check for the manifest after they have written the catalogue. So
//     either the next edit sees them, or they see that the snapshot is gone.
//  3. Delete the packs and segments that no other snapshot holds.
//
// An unfinished upload has no manifest. Its packs are deleted one for each edit, and the uploader
// checks that they exist before it commits.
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
		case err == nil: // the bucket is nearly full, so the garbage cannot wait for a day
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

// directDelete deletes objects before the catalogue has condemned them.
type directDelete struct {
	cl     *Client
	force  bool
	change func(*pack.Catalogue) error

	gone      []pack.Number     // snapshots that an earlier directDelete could not remove from the catalogue
	aborts    bool              // the change removes an unfinished upload
	coldPin   pack.Number       // the oldest snapshot that a replica has pinned; 0: none
	deleted   map[string]bool   // by key
	manifests map[string][]byte // that were deleted, until the first pack is
}

// apply makes the change, and drops the snapshots in d.gone, which would hold shared packs.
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

// hasReader reports whether a restore or a volume has pinned s. It may have the manifest in memory.
func (cl *Client) hasReader(s *pack.Snapshot) bool {
	return slices.ContainsFunc(s.PinsAt(cl.now()), func(p pack.Pin) bool {
		return p.ID != pack.LogPin && p.ID != GroupPin+p.For
	})
}

// step deletes the next objects, and reports whether any were left.
func (d *directDelete) step(ctx context.Context, refused *refusedEdit) (progress bool, err error) {
	if progress, err = d.deleteManifests(ctx, refused); progress || err != nil {
		return progress, err
	}
	clear(d.manifests)
	for _, g := range refused.garbage {
		if g.Segments.Epoch == refused.shipping.Epoch { // a running shipper may give these to its next base
			g.Segments.End = min(g.Segments.End, refused.shipping.First)
		}
		for key := range g.Keys(d.cl.Volume) {
			if d.deleted[key] {
				continue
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

// undo puts the manifests back if no pack was deleted yet: a pin arrived just before they went.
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

// FinishDeletes completes the deletions that ended with ErrStillListed, and returns their numbers.
// It removes only unpinned snapshots of which no object is left, not those that lost their manifest.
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

// hasOwnPacks reports whether a pack exists that snapshot n holds, and no snapshot outside of gone.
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
