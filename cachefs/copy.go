package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// maxHole is the largest part of a hole, in bytes, that one call to CopyRange copies.
const maxHole = chunksPerRecord * record.ChunkSize

// CopyRange copies up to n bytes from offset off of one file to offset toOff of another, and
// returns the number of bytes copied. The files may be the same if the ranges do not overlap. The
// copy stops early at the end of the source, at a boundary between data and a hole, at the end of a
// destination chunk, and when the volume is full. Data is duplicated, not shared, and holes remain
// holes. Each call writes one record, which also saves the response in case the request is re-sent.
//
// The source is read before the destination is locked. A concurrent write to the source may or may
// not be included, as with read(2) followed by write(2).
func (fs *FS) CopyRange(caller *Caller, from meta.Ino, off uint64, to meta.Ino, toOff, n uint64) (int, error) {
	for f := (fetcher{fs: fs, caller: caller}); ; {
		done, err := fs.copyRange(&f, from, off, to, toOff, n)
		if err != nil {
			if err = f.fetch(err); err == nil {
				continue
			}
		}
		return done, err
	}
}

func (fs *FS) copyRange(f *fetcher, from meta.Ino, off uint64, to meta.Ino, toOff, n uint64) (int, error) {
	caller := f.caller
	if toOff >= MaxFileSize {
		return 0, syscall.EFBIG
	}
	if off >= MaxFileSize || n == 0 {
		return 0, nil
	}
	asked := n
	n = min(n, MaxFileSize-off, MaxFileSize-toOff)
	if from == to && off < toOff+n && toOff < off+n {
		return 0, syscall.EINVAL
	}
	length, hole, err := fs.segment(from, off)
	if err != nil || length == 0 {
		return 0, err
	}
	limit := uint64(record.ChunkSize)
	if hole {
		limit = maxHole
	}
	n = min(n, length, limit-toOff%record.ChunkSize)
	if caller.PageSize != 0 {
		if n, err = fs.wholePages(to, toOff, n, caller.PageSize); err != nil {
			return 0, err
		}
	}
	if hole {
		return fs.copyHole(caller, to, toOff, n)
	}
	buf := make([]byte, n)
	got, err := fs.read(caller.IO, from, off, buf)
	if err != nil || got == 0 {
		return 0, err
	}
	return fs.write(f, to, toOff, buf[:got], setIDByCaller, int(asked))
}

// CopyCost returns the most bytes of data that a call of CopyRange would now write. Callers ask for
// far more than one call copies, and holes cost nothing. Errors are left to CopyRange.
func (fs *FS) CopyCost(from meta.Ino, off, toOff, n uint64) int64 {
	length, hole, err := fs.segment(from, off)
	if err != nil || hole {
		return 0
	}
	return int64(min(n, length, record.ChunkSize-toOff%record.ChunkSize))
}

// segment returns the length of the run of data, or of the hole, that starts at off. The length is
// 0 at EOF, and at most one chunk for data.
func (fs *FS) segment(ino meta.Ino, off uint64) (length uint64, hole bool, err error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.regular(ino)
	if err != nil || off >= in.Size {
		return 0, false, err
	}
	if in.Flags&meta.FlagInline != 0 {
		return in.Size - off, false, nil
	}
	data, err := fs.view.seekData(ino, off, in.Size)
	switch {
	case errors.Is(err, syscall.ENXIO):
		return in.Size - off, true, nil
	case err != nil || data > off:
		return data - off, true, err
	}
	end, err := fs.readScanner().seekHole(ino, off, min(in.Size, off+record.ChunkSize))
	return end - off, false, err
}

// copyHole makes n bytes at off read as zeros, and extends the file if necessary.
func (fs *FS) copyHole(caller *Caller, ino meta.Ino, off, n uint64) (int, error) {
	if err := fs.checkSpaceToGrow(ino, off+n); err != nil {
		return 0, err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if err := fs.claim(ino); err != nil {
		return 0, err
	}
	in, err := fs.view.regular(ino)
	if err != nil {
		return 0, err
	}
	c := fs.begin(caller)
	if _, err := c.punchRange(ino, &in, off, min(off+n, in.Size)); err != nil {
		return 0, err
	}
	if off+n > in.Size {
		if _, err := c.resize(ino, &in, off+n); err != nil {
			return 0, err
		}
	}
	c.allocated(ino, &in)
	c.setInode(ino, in)
	return int(n), c.commit(encodeSizeResponse(int(n)))
}
