package fsx

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mismatch is a difference between a file and its model.
type mismatch struct {
	where, file string
	off         int64
	text        string
}

func (m *mismatch) Error() string {
	return fmt.Sprintf("%s: %s at %#x: %s", m.where, m.file, m.off, m.text)
}

// diffBytes returns a mismatch if the bytes that were read at off differ from the expected bytes.
func diffBytes(f *openFile, where string, off int64, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	n := 0
	for got[n] == want[n] {
		n++
	}
	last := len(got) - 1
	for got[last] == want[last] {
		last--
	}
	m := &mismatch{where: where, file: f.path, off: off + int64(n),
		text: fmt.Sprintf("content differs up to %#x: got %x, want %x", off+int64(last)+1, got[n], want[n])}
	// decode the 8-byte word that contains the first difference
	if at := max(0, (off+int64(n))/8*8-off); at+8 <= int64(len(got)) {
		m.text += fmt.Sprintf("\n  got  %s\n  want %s", describeWord(got[at:at+8]), describeWord(want[at:at+8]))
	}
	return m
}

// same reads n bytes from off and compares them with the model.
func (e *exerciser) same(f *openFile, fd int, off, n int64, where string) error {
	got, want := e.buffer[:n], e.want[:n]
	want = want[:f.model.read(off, want)]
	count := 0
	for count < len(got) {
		k, err := unix.Pread(fd, got[count:], off+int64(count))
		if err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		// Stop at the end of the file or after an unaligned read, because O_DIRECT can only
		// continue at a sector boundary.
		if count += k; k == 0 || count%512 != 0 {
			break
		}
	}
	if count != len(want) {
		return &mismatch{where: where, file: f.path, off: off, text: fmt.Sprintf("read %d bytes of %d, want %d", count, n, len(want))}
	}
	return diffBytes(f, where, off, got[:count], want)
}

// seek checks that the results of SEEK_DATA and SEEK_HOLE are consistent with the model.
func (e *exerciser) seek(f *openFile, o operation) error {
	if err := f.unmap(); err != nil { // the sidecar cannot see dirty mapped pages
		return err
	}
	m := f.model
	data, err := unix.Seek(f.buffered, o.off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		data = max(m.Size, o.off)
	case err != nil:
		return fmt.Errorf("SEEK_DATA: %w", err)
	case data < o.off || data >= m.Size:
		return &mismatch{"SEEK_DATA", f.path, o.off, fmt.Sprintf("is at %#x", data)}
	}
	if at := m.next(o.off); at < data {
		return &mismatch{"SEEK_DATA", f.path, o.off, fmt.Sprintf("is at %#x, but something is written at %#x", data, at)}
	}
	hole, err := unix.Seek(f.buffered, o.off, unix.SEEK_HOLE)
	switch {
	case errors.Is(err, unix.ENXIO) && o.off >= m.Size:
		return nil
	case err != nil:
		return fmt.Errorf("SEEK_HOLE: %w", err)
	case o.off >= m.Size || hole < o.off || hole > m.Size:
		return &mismatch{"SEEK_HOLE", f.path, o.off, fmt.Sprintf("is at %#x", hole)}
	case hole < m.Size && hole%pageSize == 0 && m.Pages[hole/pageSize] != nil && !isZero(m.Pages[hole/pageSize]):
		return &mismatch{"SEEK_HOLE", f.path, o.off, fmt.Sprintf("is at %#x, where something is written", hole)}
	}
	return nil
}

// next returns the offset of the first nonzero byte at or after off. If there is none, it returns
// the larger of off and the file size.
func (c *content) next(off int64) int64 {
	for _, number := range c.numbers() {
		if at := number * pageSize; at+pageSize > off {
			from := max(0, off-at)
			if n := slices.IndexFunc(c.Pages[number][from:], func(x byte) bool { return x != 0 }); n >= 0 {
				return at + from + int64(n)
			}
		}
	}
	return max(off, c.Size)
}

// compare checks the size, block count, data and holes of file n against the model, bypassing the
// page cache.
func (e *exerciser) compare(n int) error {
	f := e.files[n]
	if err := errors.Join(f.unmap(), f.drop()); err != nil {
		return err
	}
	// Fetch the attributes from the volume instead of the kernel's cache. An fstat that races with
	// the writeback of mapped pages can leave stale timestamps and st_blocks in that cache. The
	// kernel maintains the size itself, and step compares the size after every operation.
	var st unix.Statx_t
	if err := unix.Statx(f.buffered, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &st); err != nil {
		return fmt.Errorf("statx: %w", err)
	}
	m := f.model
	if int64(st.Size) != m.Size {
		return &mismatch{"compare", f.path, 0, fmt.Sprintf("the size is %#x, want %#x", st.Size, m.Size)}
	}
	// A page of zeros may or may not be a hole. The first 2 KiB of a file may be counted in bytes,
	// or as a whole block.
	least, most := m.written(), int64(len(m.Pages))+1+f.allocated
	if blocks := int64(st.Blocks) * 512; e.exact && (blocks > most*pageSize || blocks < (least-1)*pageSize || blocks < least*pageSize && m.Size > 2048) {
		return &mismatch{"compare", f.path, 0, fmt.Sprintf("st_blocks is %d, want %d to %d", st.Blocks, least*8, most*8)}
	}
	for off := int64(0); off < m.Size; {
		data, err := unix.Seek(f.buffered, off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			data = m.Size
		} else if err != nil {
			return fmt.Errorf("SEEK_DATA: %w", err)
		}
		if at := m.next(off); at < data {
			return &mismatch{"compare", f.path, off, fmt.Sprintf("SEEK_DATA is at %#x, but something is written at %#x", data, at)}
		}
		hole := data
		if data < m.Size {
			if hole, err = unix.Seek(f.buffered, data, unix.SEEK_HOLE); err != nil || hole <= data {
				return fmt.Errorf("SEEK_HOLE from %#x, where data is, is at %#x: %w", data, hole, err)
			}
		}
		if err := e.sameParts(f, off, data, hole); err != nil {
			return err
		}
		off = hole
	}
	return nil
}

// sameParts compares a hole and the data that follows it with the model. It reads only the two ends
// of a large hole.
func (e *exerciser) sameParts(f *openFile, hole, data, end int64) error {
	const most = 1 << 20
	if data-hole > 4*most {
		if err := e.same(f, f.buffered, hole, most, "compare"); err != nil {
			return err
		}
		hole = data - most
	}
	for off := hole; off < end; off += most {
		if err := e.same(f, f.buffered, off, min(most, end-off), "compare"); err != nil {
			return err
		}
	}
	return nil
}

// report adds context to an error: the most recent operations and, for a mismatch, the earlier
// operations that affected its offset.
func (e *exerciser) report(err error) error {
	var b strings.Builder
	fmt.Fprintf(&b, "after %d operations (%s, %s): %v\n", len(e.log), e.plan.p.name, e.can, err)
	if m, ok := errors.AsType[*mismatch](err); ok {
		var lines []operation
		for _, o := range e.log {
			if e.touches(o, m) {
				lines = append(lines, o)
			}
		}
		fmt.Fprintln(&b, "operations that recently wrote or moved this range:")
		for _, o := range lines[max(0, len(lines)-30):] {
			fmt.Fprintln(&b, "  ", o)
		}
	}
	fmt.Fprintln(&b, "the last operations:")
	for _, o := range e.log[max(0, len(e.log)-15):] {
		fmt.Fprintln(&b, "  ", o)
	}
	return errors.New(b.String())
}

func (e *exerciser) touches(o operation, m *mismatch) bool {
	from, to := m.off/pageSize*pageSize, m.off/pageSize*pageSize+pageSize
	hit := func(file int, off, n int64) bool { return e.files[file].path == m.file && off < to && off+n > from }
	switch o.kind {
	case opCollapse, opInsert, opTruncate, opOpenTruncate:
		return e.files[o.file].path == m.file
	case opCopy:
		return hit(o.to, o.at, o.length)
	case opSync, opDataSync, opReopen, opDrop, opSeek, opCompare, opRead, opDirectRead, opMapRead:
		return false
	}
	return hit(o.file, o.off, o.length)
}

// verify is a worker with the arguments DIR STATE. It compares the files in DIR with the models
// that exercise saved in STATE.
func verify(args []string) error {
	e, err := newVerifier(args[0], args[1])
	if err != nil {
		return err
	}
	for n, f := range e.files {
		if err := errors.Join(e.compare(n), f.close()); err != nil {
			return fmt.Errorf("after a remount: %w", err)
		}
	}
	return nil
}

func newVerifier(dir, state string) (*exerciser, error) {
	var models [2]*content
	if err := load(state, &models); err != nil {
		return nil, err
	}
	e := &exerciser{buffer: make([]byte, 2<<20), want: make([]byte, 2<<20)}
	for n := range e.files {
		e.files[n] = &openFile{path: fmt.Sprint(dir, "/file", n), model: models[n]}
		if err := e.files[n].open(0); err != nil {
			return nil, err
		}
	}
	return e, nil
}
