package sealfile

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"github.com/remora-storage/remora/disk"
)

// Import adds groups to the file that no journal can restore. They may be added to the metadata only
// after Commit has returned nil.
type Import struct {
	f     *File
	pages []pageNumber
}

// Import starts an Import. The file must not have a buffered change to any of its groups.
func (f *File) Import() *Import { return &Import{f: f} }

// Add writes the given groups of a blob, which must fit, and returns x with those groups added. It does
// not wait for free space.
func (im *Import) Add(at Location, x Index, groups Groups, from *[BlobGroups]*Group) (Index, error) {
	f := im.f
	b := f.buffers.Get().(*buffer)
	defer f.buffers.Put(b)
	first := 0
	for g := range groups.All() {
		f.encode(b.group(g), from[g])
		from[g].sum = f.authenticate(&b.mac, b.group(g), at.Blob, g)
		x.add(g, from[g])
		if g%pageGroups == 0 || !groups.Has(g-1) {
			first = g
		}
		if (g+1)%pageGroups != 0 && groups.Has(g+1) {
			continue
		}
		run := b.pages[first*groupBytes : (g+1)*groupBytes]
		if err := f.writeAt(withoutRetries(f.file), run, at.page(0).offset()+int64(first*groupBytes)); err != nil {
			return Index{}, err
		}
		if page := at.page(PageOf(g)); len(im.pages) == 0 || im.pages[len(im.pages)-1] != page {
			im.pages = append(im.pages, page)
		}
	}
	return x, nil
}

// Commit syncs the file, and confirms that the disk has the pages. After a failed sync in an earlier
// process, a sync can succeed without writing them (see disk.Harden).
func (im *Import) Commit() error {
	f := im.f
	if err := f.Sync(); err != nil {
		return err
	}
	for first, count := range runs(im.pages) {
		cached, stored := make([]byte, count*pageBytes), make([]byte, count*pageBytes)
		if err := errors.Join(f.readAt(cached, first.offset(), false), f.readAt(stored, first.offset(), true)); err != nil {
			return err
		}
		for at := 0; at < len(cached); at += pageBytes {
			if page := cached[at:][:pageBytes]; !bytes.Equal(page, stored[at:][:pageBytes]) {
				if err := f.harden(page, first.offset()+int64(at)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (f *File) harden(page []byte, off int64) error {
	if err := disk.Harden(withoutRetries(f.file), page, off); err != nil {
		// Do not wrap ENOSPC. A failed sync is final, and callers would retry if they saw ENOSPC.
		return fmt.Errorf("rewrite %s at offset %d: %s", f.path, off, err.Error())
	}
	return nil
}

// runs yields each range of consecutive pages as its first page and its length.
func runs(pages []pageNumber) iter.Seq2[pageNumber, int] {
	return func(yield func(pageNumber, int) bool) {
		for n := 0; len(pages) > 0; pages = pages[n:] {
			for n = 1; n < len(pages) && pages[n] == pages[0]+pageNumber(n); {
				n++
			}
			if !yield(pages[0], n) {
				return
			}
		}
	}
}
