package cachefs

import (
	"errors"
	"math"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// The kernel does not report which pages it has cached, mapped or modified. No result of this
// package depends on an estimate of that, and data that the kernel writes back is stored unchanged,
// with the one exception of KeepZero.

// span is the byte range [from, to) of a file. It is empty if from == to.
type span struct{ from, to uint64 }

// Unseen returns the hole in which modified pages of a memory mapping would change the result of
// Seek. The range is empty (from == to) if there is none. The caller must make the kernel write the
// range back before it calls Seek.
func (fs *FS) Unseen(ino meta.Ino, off uint64, whence uint32) (from, to uint64) {
	from = off
	if whence == SeekHole {
		from, _ = fs.Seek(ino, off, SeekHole) // after an error, the check of the size ends the call
	}
	a, err := fs.Attr(ino)
	if err != nil || max(from, off) >= a.Size {
		return 0, 0
	}
	to, err = fs.Seek(ino, from, SeekData)
	if errors.Is(err, syscall.ENXIO) {
		return from, math.MaxInt64
	}
	if err != nil || from == to {
		return 0, 0
	}
	return from, to
}

// KeepZero discards what the kernel writes back to the range [from, to) of a file, until release is
// called. A file can have one such range at a time.
//
// The kernel zeroes the cached part of a hole only after the hole is punched. If the hole ends
// inside a page, a store to the rest of that page could write the old content back in between.
func (fs *FS) KeepZero(ino meta.Ino, from, to uint64) (release func()) {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	fs.keptZero[ino] = span{from, to}
	return func() {
		fs.changeMu.Lock()
		defer fs.changeMu.Unlock()
		delete(fs.keptZero, ino)
	}
}

// clear zeroes the bytes of data that lie in s. data starts at the file offset off.
func (s span) clear(off uint64, data []byte) {
	if from, to := max(s.from, off), min(s.to, off+uint64(len(data))); from < to {
		clear(data[from-off : to-off])
	}
}

// WasMapped reports whether this process has seen a writeback of a file.
func (fs *FS) WasMapped(ino meta.Ino) bool { return fs.mappedFiles.has(ino) }

// MayBeMapped reports whether this process has seen a sign that the end of a file is in a memory
// mapping: a read that reached the end, or a writeback. It is a hint that can err either way.
func (fs *FS) MayBeMapped(ino meta.Ino) bool { return fs.readToEnd.has(ino) || fs.WasMapped(ino) }

// wholePages shortens a copy of n bytes to the offset off of a file, so that the pages that it
// touches have no other content. It returns EOPNOTSUPP if that is impossible, or if the copy would
// expose the rest of the file's last page.
//
// After a copy, the kernel drops the destination's pages without writing them back, which would
// lose concurrent stores beside the range. After EOPNOTSUPP, it copies through the page cache.
func (fs *FS) wholePages(ino meta.Ino, off, n, pageSize uint64) (uint64, error) {
	a, err := fs.Attr(ino)
	if err != nil {
		return 0, err
	}
	if off+n < a.Size {
		n -= n % pageSize
	}
	if n == 0 || min(off, a.Size)%pageSize != 0 {
		return 0, syscall.EOPNOTSUPP
	}
	return n, nil
}
