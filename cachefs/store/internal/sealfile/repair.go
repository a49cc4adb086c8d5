package sealfile

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// Repair holds the changes to one blob between the checkpoint and the state of the metadata. After a
// crash, the file has any mixture of the old and the new entries of the changed blocks.
type Repair struct {
	Location
	Filed   Groups      // the groups in the blob's Index
	Present meta.Bitmap // the blocks that have a seal according to the metadata
	// Shared means that an earlier state of the store reads the file, including groups that are no
	// longer in Filed. The file has not changed since that state's checkpoint.
	Shared bool

	changed Groups
	written meta.Bitmap
	newest  [BlobGroups]*Group // the seals of written
}

// Note adds an operation on the blob. Operations must be added in the order of the log.
func (r *Repair) Note(o *record.BlockOp) {
	for block := o.First; block < o.First+o.Count; block++ {
		group := int(block / GroupSeals)
		if !r.Filed.Has(group) {
			continue
		}
		if r.changed |= 1 << group; o.Kind != record.WriteBlocks {
			continue
		}
		if r.newest[group] == nil {
			r.newest[group] = new(Group)
		}
		r.newest[group].Seals[block%GroupSeals] = o.Seals[block-o.First]
		r.written.Set(block)
	}
}

// restores reports whether the changes alone determine a page.
func (r *Repair) restores(page int) bool {
	for g := range (r.Filed & PageGroups(page)).All() {
		older := r.Present.And(meta.BitmapOf(uint32(g*GroupSeals), GroupSeals)).Without(r.written)
		if !r.changed.Has(g) || !older.IsZero() {
			return false
		}
	}
	return r.changed&PageGroups(page) != 0
}

// Repair buffers the changed groups in the state that the metadata describes. It verifies nothing: if
// any other entry is corrupt, Read returns ErrMismatch.
//
// A page that was first written after the checkpoint is punched, because a rewrite after a failed sync
// may otherwise never reach the disk (see disk.Harden).
func (f *File) Repair(all []*Repair) error {
	var punch []pageNumber
	for _, r := range all {
		for page := range BlobPages {
			if !r.Shared && r.restores(page) {
				punch = append(punch, r.page(page))
			} else {
				f.Prefetch(r.Location, r.changed&PageGroups(page))
			}
		}
	}
	slices.Sort(punch)
	for first, count := range runs(punch) {
		if err := disk.PunchHole(f.file, first.offset(), int64(count)*pageBytes); err != nil {
			return err
		}
	}
	for _, r := range all {
		if err := f.repair(r); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) repair(r *Repair) error {
	if r.changed == 0 {
		return nil
	}
	b := f.buffers.Get().(*buffer)
	defer f.buffers.Put(b)
	first, end := pagesOf(r.changed)
	if err := f.readPages(b, r.Location, first, end, false); err != nil {
		return err
	}
	for group := range r.changed.All() {
		g := f.decode(b.group(group), r.Blob, group)
		for k := range g.Seals {
			switch block := uint32(group*GroupSeals + k); {
			case !r.Present.Has(block):
				g.Seals[k] = record.Seal{}
			case r.written.Has(block):
				g.Seals[k] = r.newest[group].Seals[k]
			}
		}
		e := new(encodedGroup)
		f.encode(e, g)
		f.buffer(r.Location, group, e)
	}
	return nil
}
