package catalogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrSuperseded means that the snapshot being uploaded is no longer in the catalog.
var ErrSuperseded = errors.New("the upload was aborted, or superseded by another upload of the volume")

// ErrOutdated means that the bucket has objects with a snapshot number that the catalog has not
// assigned yet.
var ErrOutdated = errors.New("the catalogue was deleted, or replaced by an older one")

// Request describes a snapshot upload to begin.
type Request struct {
	Name  string     // volume name, for display
	Owner pack.Owner // owner that uploads the snapshot
	// Admit returns an error if Owner may not follow the owner that began the previous upload.
	Admit     func(last pack.Owner) error
	Names     uint32 // number of pack names to reserve; at least 1
	Full      bool   // do not inherit packs from earlier snapshots
	Automatic bool   // not requested by a user; see pack.Snapshot.Automatic

	SnapshotName, Schedule string
	Time                   time.Time // zero means now
}

// Begun describes a snapshot upload that has begun.
type Begun struct {
	Number pack.Number
	// Inherited lists the packs that the upload may reuse, oldest first. Packs of unfinished
	// uploads may not exist.
	Inherited []pack.Range
	Lost      []pack.ID   // packs among Inherited that the upload must not reuse, oldest first
	Base      pack.Number // newest stored snapshot, or 0
	Resumes   bool        // this upload replaces an unfinished one

	BaseHasColdData bool // a replica has pinned Base
	NewOwner        bool // another owner began the previous upload

	Paged bool  // a snapshot has a paged manifest, so older releases already refuse the volume
	Size  int64 // see pack.Catalogue.Size
}

// Begin allocates the next snapshot number. It supersedes any unfinished upload, even one of
// another process. If the catalog is too large, it changes nothing and returns pack.ErrTooLarge.
func (cl *Client) Begin(ctx context.Context, r Request) (b Begun, err error) {
	err = cl.edit(ctx, func(c *pack.Catalogue) error {
		if err := r.Admit(c.Owner); err != nil {
			return err
		}
		b = Begun{Number: c.Numbers + 1, NewOwner: !c.Owner.Equal(r.Owner), Paged: c.Paged(), Size: c.Size()}
		if b.Size > pack.MaxCatalog && !r.Full { // a full snapshot is the way to fewer ranges
			return fmt.Errorf("%w: the catalog of %s takes %d KiB for %d snapshots, %d ranges of packs and %d of garbage; "+
				"allowed: %d KiB; fix: take a snapshot with --full, delete older snapshots, and wait two days for "+
				"garbage collection", pack.ErrTooLarge, c.Volume, b.Size>>10, len(c.Snapshots), len(c.Packs),
				len(c.Garbage), pack.MaxCatalog>>10)
		}
		b.Lost = c.Scrub.Avoided(cl.now())
		if err := cl.checkUnused(ctx, b.Number); err != nil {
			return err
		}
		if newest := c.Newest(); newest != nil {
			b.Base, b.BaseHasColdData = newest.Number, hasColdData(*newest)
		}
		if len(c.Snapshots) > 0 {
			last := c.Snapshots[len(c.Snapshots)-1]
			for i := range c.Packs {
				if h := &c.Packs[i]; h.By(last.Number) && !r.Full {
					h.Until = b.Number
					b.Inherited = append(b.Inherited, h.Range)
				}
			}
			if b.Resumes = last.Phase == pack.Uploading; b.Resumes {
				cl.remove(c, last.Number)
			}
		}
		c.Volume, c.Owner, c.Numbers = r.Name, r.Owner, b.Number
		c.Snapshots = append(c.Snapshots, pack.Snapshot{Number: b.Number, Phase: pack.Uploading,
			Time: cmp.Or(r.Time, cl.now()).UTC(), Automatic: r.Automatic, Name: r.SnapshotName, Schedule: r.Schedule})
		c.Packs = append(c.Packs, pack.Held{Upload: b.Number, End: r.Names, Until: b.Number})
		return nil
	})
	return b, err
}

// checkUnused fails if objects with snapshot number n already exist. This prevents an outdated
// catalog from treating the objects of unlisted snapshots as garbage.
func (cl *Client) checkUnused(ctx context.Context, n pack.Number) error {
	for _, key := range []string{cl.Volume.Manifest(n), cl.Volume.Pack(pack.ID{Upload: n})} {
		if _, err := cl.Bucket.Head(ctx, key); err == nil {
			return cl.NeedsRepair(fmt.Errorf("%w: it does not list %s", ErrOutdated, key))
		} else if !errors.Is(err, bucket.ErrNotFound) {
			return err
		}
	}
	return nil
}

// Reserve reserves the pack numbers below end for the upload of snapshot n, or returns
// ErrSuperseded.
func (cl *Client) Reserve(ctx context.Context, n pack.Number, end uint32) error {
	return cl.edit(ctx, func(c *pack.Catalogue) error {
		if s := c.Find(n); s == nil || s.Phase != pack.Uploading {
			return ErrSuperseded
		}
		own := &c.Packs[len(c.Packs)-1]
		own.End = max(own.End, end)
		return nil
	})
}

// ReleaseUnused makes the upload of snapshot n release all inherited packs except those in used, or
// returns ErrSuperseded. Deleting an older snapshot then frees the released packs.
func (cl *Client) ReleaseUnused(ctx context.Context, n pack.Number, used []pack.Info) error {
	return cl.edit(ctx, func(c *pack.Catalogue) error {
		if s := c.Find(n); s == nil || s.Phase != pack.Uploading {
			return ErrSuperseded
		}
		own := len(c.Packs) - 1
		packs := append(release(c.Packs[:own], n, used, pack.MaxRanges-len(c.Garbage)), c.Packs[own])
		if slices.Equal(packs, c.Packs) {
			return errDone
		}
		c.Packs = packs
		return nil
	})
}

// UnfinishedHolder returns the unfinished upload if it is the only holder of at least minBytes of
// packs from earlier uploads, and otherwise nil.
func (cl *Client) UnfinishedHolder(ctx context.Context, minBytes int64) (*pack.Snapshot, error) {
	c, _, err := cl.read(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(c.Snapshots, func(s pack.Snapshot) bool { return s.Phase == pack.Uploading })
	for _, h := range c.Packs {
		stored := func(s pack.Snapshot) bool { return s.Phase == pack.Stored && h.By(s.Number) }
		if i < 0 || h.Upload >= c.Snapshots[i].Number || slices.ContainsFunc(c.Snapshots, stored) {
			continue
		}
		for id := range h.IDs() {
			info, err := cl.Bucket.Head(ctx, cl.Volume.Pack(id))
			if errors.Is(err, bucket.ErrNotFound) {
				break // the remaining names were only reserved
			} else if err != nil {
				return nil, err
			}
			if minBytes -= info.Size; minBytes <= 0 {
				return &c.Snapshots[i], nil
			}
		}
	}
	return nil, nil
}

// Commit marks a snapshot as stored, or returns ErrSuperseded. The manifest and packs must already
// be in the bucket. used is the number of reserved pack names that the upload has written.
func (cl *Client) Commit(ctx context.Context, m *pack.Manifest, used uint32) (pack.Snapshot, error) {
	entry := pack.Snapshot{Number: m.Number, Phase: pack.Stored, Time: m.Time, Revert: m.Revert, Paged: m.Paged()}
	entry.Bytes = m.Blocks * record.BlockSize
	for _, p := range m.Packs {
		if p.ID.Upload == m.Number {
			entry.Sent += p.Size
		}
	}
	err := cl.edit(ctx, func(c *pack.Catalogue) error {
		s := c.Find(m.Number)
		if s == nil {
			return ErrSuperseded
		} else if s.Phase == pack.Stored {
			return errDone
		}
		entry.Automatic, entry.Name, entry.Schedule = s.Automatic, s.Name, s.Schedule
		*s = entry
		if c.Site != nil && m.Position.Epoch > c.Site.Epoch {
			cl.clearStart(c)
		}
		if m.Position.Epoch > c.Shipping.Owner.Epoch { // the new owner might not ship its log at all
			endChain(c)
			cl.retireBases(c)
		}
		own := &c.Packs[len(c.Packs)-1]
		own.End = min(own.End, used)
		c.Packs = release(c.Packs, m.Number, m.Packs, pack.MaxRanges-len(c.Garbage))
		if i := slices.IndexFunc(m.Packs, func(p pack.Info) bool { return !c.Holds(m.Number, p.ID) }); i >= 0 {
			return fmt.Errorf("snapshot %d references pack %v, which the catalogue does not retain for it",
				m.Number, m.Packs[i].ID)
		}
		return nil
	})
	return entry, err
}
