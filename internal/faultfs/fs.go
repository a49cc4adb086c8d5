// Package faultfs is an in-memory disk that fails like a real one. It tracks which 512-byte sectors
// and directory entries have been synced, so Image can produce the state that a power cut or a
// process crash would leave at any point. Tests can also count calls, fail them with any error,
// tear writes, skip calls while reporting success, fill the disk and flip bits.
//
// It gives nearly the weakest guarantees that POSIX allows:
//
//   - File data and size are durable only after a sync of the file, and directory entries only
//     after a sync of the directory.
//   - Unsynced changes reach the disk in any order, or not at all. The exception is that changes
//     within one directory keep their order, as on every journaling file system. Pebble's marker
//     files depend on that.
//   - Pages that a failed sync did not write are marked as clean. They still read as written and a
//     later sync succeeds, but a power cut loses them.
package faultfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is an in-memory disk. The zero value is not usable; call New.
type FS struct {
	hooks atomic.Pointer[Hooks]
	calls atomic.Int64
	syncs atomic.Int64

	copies atomic.Bool // set by CopyOnWrite

	mu    sync.RWMutex
	rng   *rand.Rand // selects the pages that background writeback or a failed sync persists
	root  *node
	last  *undo // the most recent write
	names int64 // number of directory changes so far
	used  int64 // allocated pages
	limit int64 // capacity in pages; 0 means unlimited
	locks map[string]bool
}

// New returns an empty disk.
func New(rng *rand.Rand) *FS {
	return &FS{root: newDir(), rng: rng, locks: map[string]bool{}}
}

// node is a file or directory, with both its cached and its durable state.
type node struct {
	links, refs int

	// now and disk hold a file's cached and durable pages. Pages are immutable, so images can share
	// them.
	now, disk        []*page
	size, diskSize   int64
	dirty            map[int]bool // pages that a sync would write
	sizeDirty        bool
	names, diskNames map[string]*node // cached and durable directory entries; nil for a file
	pending          []nameChange     // directory changes since the last sync
}

type page [pageSize]byte

const (
	pageSize   = 4096
	sectorSize = 512
)

// nameChange is one change to the entries of a directory.
type nameChange struct {
	at   int64 // sequence number among all directory changes on the disk
	name string
	to   *node  // nil if the name was removed
	from string // the old name, for a rename within the directory
}

func newDir() *node { return &node{names: map[string]*node{}, diskNames: map[string]*node{}} }

func newFile() *node { return &node{dirty: map[int]bool{}} }

func (n *node) isDir() bool { return n.names != nil }

func clean(name string) string { return strings.Trim(path.Clean("/"+name), "/") }

// find returns the node at a path, or nil. f.mu must be held.
func (f *FS) find(name string) *node {
	n := f.root
	for part := range strings.SplitSeq(clean(name), "/") {
		if part == "" {
			continue
		}
		if n = n.names[part]; n == nil {
			return nil
		}
	}
	return n
}

// parent returns the parent directory and the last element of a path. f.mu must be held.
func (f *FS) parent(name string) (*node, string, error) {
	dir, base := path.Split(clean(name))
	n := f.find(dir)
	if n == nil || !n.isDir() || base == "" {
		return nil, "", fs.ErrNotExist
	}
	return n, base, nil
}

func pathError(op, name string, err error) error { return &os.PathError{Op: op, Path: name, Err: err} }

// put changes a directory entry, and records the change as not yet synced. f.mu must be held.
func (f *FS) put(dir *node, name string, to *node, from string) {
	f.names++
	dir.pending = append(dir.pending, nameChange{at: f.names, name: name, to: to, from: from})
	change(dir.names, dir.pending[len(dir.pending)-1])
}

func change(names map[string]*node, c nameChange) {
	if c.from != "" {
		delete(names, c.from)
	}
	if c.to == nil {
		delete(names, c.name)
	} else {
		names[c.name] = c.to
	}
}

// unlink decrements the link count of a node whose name was removed or replaced. f.mu must be held.
func (f *FS) unlink(n *node) {
	if n == nil {
		return
	}
	n.links--
	f.free(n)
}

func (f *FS) free(n *node) {
	if n.links > 0 || n.refs > 0 || n.isDir() {
		return
	}
	f.used -= n.pages()
	n.now, n.size, n.sizeDirty = nil, 0, false
	clear(n.dirty) // the synced pages stay on disk until the removal is synced
}

func (n *node) pages() (k int64) {
	for _, p := range n.now {
		if p != nil {
			k++
		}
	}
	return k
}

// Create creates an empty file, replacing any existing file with that name.
func (f *FS) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	var file *file
	err := f.do(Op{Kind: Create, Path: name, Grows: true}, func(*Op) error {
		dir, base, err := f.parent(name)
		if err != nil {
			return pathError("create", name, err)
		}
		if f.limit > 0 && f.used >= f.limit {
			return pathError("create", name, syscall.ENOSPC)
		}
		old := dir.names[base]
		n := newFile()
		n.links++
		f.put(dir, base, n, "")
		f.unlink(old)
		file = f.open(name, n, true)
		return nil
	})
	return asFile(file, err)
}

func asFile(file *file, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return file, nil
}

func (f *FS) open(name string, n *node, writable bool) *file {
	n.refs++
	return &file{fs: f, name: name, n: n, writable: writable}
}

func (f *FS) openExisting(name string, writable bool) (*file, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.find(name)
	if n == nil {
		return nil, pathError("open", name, fs.ErrNotExist)
	}
	return f.open(name, n, writable), nil
}

// Open opens a file for reading.
func (f *FS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	if err := f.before(&Op{Kind: Open, Path: name}); err != nil {
		return nil, err
	}
	return asFile(f.openExisting(name, false))
}

// OpenReadWrite opens a file for reading and writing, and creates it if necessary.
func (f *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.openExisting(name, true)
	if errors.Is(err, fs.ErrNotExist) {
		return f.Create(name, c)
	}
	return asFile(file, err)
}

// OpenDir opens a directory so that it can be synced.
func (f *FS) OpenDir(name string) (vfs.File, error) { return asFile(f.openExisting(name, false)) }

// MkdirAll creates a directory and any missing parents.
func (f *FS) MkdirAll(name string, _ os.FileMode) error {
	return f.do(Op{Kind: Mkdir, Path: name, Grows: true}, func(*Op) error {
		n := f.root
		for part := range strings.SplitSeq(clean(name), "/") {
			if part == "" {
				continue
			}
			next := n.names[part]
			if next == nil {
				next = newDir()
				next.links++
				f.put(n, part, next, "")
			}
			if n = next; !n.isDir() {
				return pathError("mkdir", name, syscall.ENOTDIR)
			}
		}
		return nil
	})
}
