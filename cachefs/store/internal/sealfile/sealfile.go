// Package sealfile keeps the seals of a replica's blocks at fixed offsets in one sparse file, so that
// finding a seal takes one read and changing it causes no compaction. cachefs/store/FORMAT.md
// specifies the file.
//
// The file does not verify itself. For each blob, the metadata has an Index with a sum for each page,
// so a stale page is detected even if the blocks that it describes are stale too.
//
// Put only buffers a change, and Read sees buffered changes. The store decides when WriteOut may
// write them.
package sealfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
)

// Name is the name of the file in a replica's directory.
const Name = "seals"

// ErrMismatch means that a page does not match the sum in its Index.
var ErrMismatch = errors.New("checksum mismatch in the seal file")

// File is the seal file of a store, which need not exist. Read, Verify, Prefetch and Release are safe
// for concurrent use. The caller must serialize all other calls.
type File struct {
	codec
	fs      disk.FS
	path    string
	buffers sync.Pool // of *buffer
	exists  atomic.Bool

	using  sync.RWMutex // held for reading during I/O that may run concurrently with Close
	file   disk.File    // nil if the file does not exist
	medium *disk.Medium

	unsynced bool
	putMAC   macBuffer

	mu       sync.Mutex
	pending  map[pageNumber]pendingPage
	buffered int // number of groups in pending
}

// pageNumber is the position of a page in the file.
type pageNumber int64

func (l Location) page(page int) pageNumber { return pageNumber(l.Slot)*BlobPages + pageNumber(page) }

func (p pageNumber) offset() int64 { return int64(p) * pageBytes }

// pendingPage holds the buffered groups of a page. The groups are immutable.
type pendingPage [pageGroups]*encodedGroup

// buffer is the memory for reading the pages of one blob.
type buffer struct {
	pages [SlotBytes]byte
	mac   macBuffer
}

func (b *buffer) group(group int) *encodedGroup { return (*encodedGroup)(b.pages[group*groupBytes:]) }

// Open opens the seal file in dir, if there is one.
func Open(on disk.FS, dir string, keys *seal.Keys) (*File, error) {
	c, err := newCodec(keys)
	if err != nil {
		return nil, err
	}
	f := &File{codec: c, fs: on, path: filepath.Join(dir, Name), pending: map[pageNumber]pendingPage{}}
	f.buffers.New = func() any { return new(buffer) }
	if _, err = on.Stat(f.path); err == nil {
		err = f.open()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open seal file: %w", err)
	}
	return f, nil
}

func (f *File) open() error {
	file, err := f.fs.OpenReadWrite(f.path, disk.Category, vfs.RandomReadsOption)
	if err != nil {
		return err
	}
	f.using.Lock()
	defer f.using.Unlock()
	f.file, f.medium = file, disk.OpenMedium(file)
	f.exists.Store(true)
	return nil
}

// Exists reports whether there is a file.
func (f *File) Exists() bool { return f.exists.Load() }

// Create durably creates the file.
func (f *File) Create() error {
	if err := f.open(); err != nil {
		return fmt.Errorf("create seal file: %w", err)
	}
	_ = disk.WriteInPlace(f.file) // otherwise every change would need free space on btrfs
	return disk.SyncDir(f.fs, filepath.Dir(f.path))
}

// Close closes the file without writing the buffered changes.
func (f *File) Close() error {
	f.using.Lock()
	defer f.using.Unlock()
	file := f.file
	if f.file, f.unsynced = nil, false; !f.exists.Swap(false) {
		return nil
	}
	return errors.Join(f.medium.Close(), file.Close())
}

// Read verifies the pages that hold the wanted groups, and stores those groups in dst. It skips groups
// that x does not have. It may return ErrMismatch for an intact page if x is no longer current.
func (f *File) Read(at Location, x Index, want Groups, dst *[BlobGroups]*Group) error {
	return f.read(at, x, want, dst, false)
}

// Verify checks all pages of a blob on the disk, bypassing the page cache if possible.
func (f *File) Verify(at Location, x Index) error { return f.read(at, x, AllGroups, nil, true) }

func (f *File) read(at Location, x Index, want Groups, dst *[BlobGroups]*Group, uncached bool) error {
	if want &= x.Groups; want == 0 {
		return nil
	}
	b := f.buffers.Get().(*buffer)
	defer f.buffers.Put(b)
	first, end := pagesOf(want)
	if err := f.readPages(b, at, first, end, uncached); err != nil {
		return err
	}
	for page := first; page < end; page++ {
		var sums [BlobGroups]uint64
		total := uint64(0)
		for g := range (x.Groups & PageGroups(page)).All() {
			sums[g] = f.authenticate(&b.mac, b.group(g), at.Blob, g)
			total += sums[g]
		}
		if total != x.Sums[page] {
			return fmt.Errorf("%w: %s, offset %d: blob %d", ErrMismatch, f.path, at.page(page).offset(), at.Blob)
		}
		for g := range (want & PageGroups(page)).All() {
			if dst != nil {
				dst[g] = f.decode(b.group(g), at.Blob, g)
				dst[g].sum = sums[g]
			}
		}
	}
	return nil
}

// pagesOf returns the range of a blob's pages that holds some groups.
func pagesOf(groups Groups) (first, end int) {
	first = BlobPages
	for page := range BlobPages {
		if groups&PageGroups(page) != 0 {
			first, end = min(first, page), page+1
		}
	}
	return first, end
}

// readPages reads the pages [first, end) of a blob, with their buffered changes.
func (f *File) readPages(b *buffer, at Location, first, end int, uncached bool) error {
	// Copy the buffered changes first, because WriteOut may write and drop them during the read.
	var pending [BlobPages]pendingPage
	f.mu.Lock()
	for page := first; page < end; page++ {
		pending[page] = f.pending[at.page(page)]
	}
	f.mu.Unlock()
	if err := f.readAt(b.pages[first*pageBytes:end*pageBytes], at.page(first).offset(), uncached); err != nil {
		return err
	}
	for page := first; page < end; page++ {
		for i, e := range pending[page] {
			if e != nil {
				*b.group(page*pageGroups + i) = *e
			}
		}
	}
	return nil
}

// readAt fills dst from the file. What the file lacks reads as zeros.
func (f *File) readAt(dst []byte, off int64, uncached bool) (err error) {
	f.using.RLock()
	defer f.using.RUnlock()
	n := 0
	switch {
	case f.file == nil:
	case uncached:
		n, err = f.medium.ReadAt(dst, off)
	default:
		n, err = f.file.ReadAt(dst, off)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s at offset %d: %w", f.path, off, err)
	}
	clear(dst[n:])
	return nil
}

// Prefetch starts reading the pages that hold some groups, and does not wait for them.
func (f *File) Prefetch(at Location, groups Groups) {
	f.using.RLock()
	defer f.using.RUnlock()
	if first, end := pagesOf(groups); f.file != nil && first < end {
		_ = f.file.Prefetch(at.page(first).offset(), int64(end-first)*pageBytes) // only a hint
	}
}

// Put buffers a group that Fits, and adds it to x, which must not have it.
func (f *File) Put(at Location, x *Index, group int, g *Group) {
	e := new(encodedGroup)
	f.encode(e, g)
	g.sum = f.authenticate(&f.putMAC, e, at.Blob, group)
	x.add(group, g)
	f.buffer(at, group, e)
}

func (f *File) buffer(at Location, group int, e *encodedGroup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	number := at.page(PageOf(group))
	page := f.pending[number]
	if page[group%pageGroups] == nil {
		f.buffered++
	}
	page[group%pageGroups] = e
	f.pending[number] = page
}

// Buffered returns the size of the buffered changes, in bytes.
func (f *File) Buffered() int { return f.buffered * groupBytes }

// WriteOut writes the buffered changes to the file, without syncing it.
func (f *File) WriteOut() error {
	run := make([]byte, 0, pageBytes)
	for _, number := range slices.Sorted(maps.Keys(f.pending)) {
		page := f.pending[number]
		for i, e := range page {
			if e == nil {
				continue
			}
			if run = append(run, e[:]...); i+1 < pageGroups && page[i+1] != nil {
				continue
			}
			if err := f.writeAt(f.file, run, number.offset()+int64((i+1)*groupBytes-len(run))); err != nil {
				return err
			}
			run = run[:0]
		}
	}
	f.dropPending()
	return nil
}

func (f *File) writeAt(file disk.File, b []byte, off int64) error {
	f.unsynced = true
	if _, err := file.WriteAt(b, off); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", f.path, off, err)
	}
	return nil
}

func (f *File) dropPending() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.pending)
	f.buffered = 0
}

// Sync makes the changes durable that WriteOut has written.
func (f *File) Sync() error {
	if !f.unsynced {
		return nil
	}
	if err := f.file.SyncData(); err != nil {
		return fmt.Errorf("sync %s: %w", f.path, err)
	}
	f.unsynced = false
	return nil
}

// Release returns the disk space of unused slots. It does not wait for free space.
func (f *File) Release(first, count uint32) error {
	f.using.RLock()
	defer f.using.RUnlock()
	if f.file == nil {
		return nil
	}
	return disk.PunchHole(withoutRetries(f.file), int64(first)*SlotBytes, int64(count)*SlotBytes)
}

// withoutRetries returns the same file, but with writes that fail instead of waiting when the disk is
// full.
func withoutRetries(file disk.File) disk.File {
	if r, ok := file.(interface{ WithoutRetries() disk.File }); ok {
		return r.WithoutRetries()
	}
	return file
}
