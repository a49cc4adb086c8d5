package fsx

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// The tail of a file is the part of its last page past the end of the file. Bytes that were stored there
// through a mapping can become content when the file grows, as docs/use/semantics.md describes. That
// depends only on the kernel, so the exerciser clears the tail before exactly those operations.

// kernelKeepsTail reports whether a buffered write that extends a file turns the tail into content. The file
// must be empty, and is left empty.
func (f *openFile) kernelKeepsTail() (keeps bool, err error) {
	m, err := unix.Mmap(f.buffered, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(m)) }()
	for range 3 { // the page may be dropped meanwhile, which also clears the tail
		if err := unix.Ftruncate(f.buffered, 1); err != nil {
			return false, err
		}
		m[1] = 1
		if _, err := unix.Pwrite(f.buffered, []byte{1}, pageSize); err != nil {
			return false, err
		}
		keeps = keeps || m[1] != 0
	}
	return keeps, unix.Ftruncate(f.buffered, 0)
}

// exposesTail returns the file whose tail an operation would turn into content, or nil.
func (e *exerciser) exposesTail(o operation) *openFile {
	f, end := e.files[o.file], o.off+o.length
	switch o.kind {
	case opDirectWrite:
		if f.dirtyTail > 0 && o.off >= f.dirtyTail {
			return f
		}
	case opCopy:
		f, end = e.files[o.to], o.at+o.length
	case opWrite, opTruncate, opAllocate, opZero:
	default:
		return nil
	}
	if e.keepsTail && f.dirtyTail > 0 && end > f.model.Size {
		return f
	}
	return nil
}

// clearTail zeroes what mapped has stored past the end of the file.
func (f *openFile) clearTail() error {
	from, size := f.dirtyTail-pageSize, f.model.Size
	if size <= from || size >= f.dirtyTail { // the file ends in another page by now
		return nil
	}
	m, err := unix.Mmap(f.buffered, from, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("mmap: %w", err)
	}
	if tail := m[size-from:]; len(bytes.Trim(tail, "\x00")) > 0 { // a needless store would allocate a hole
		clear(tail)
	}
	return wrap("munmap", unix.Munmap(m))
}
