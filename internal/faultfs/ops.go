package faultfs

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Kind is the type of a file system call.
type Kind uint8

// These are the kinds of calls that hooks observe.
const (
	Create Kind = iota
	Mkdir
	Open
	Read
	Write
	Punch
	Sync    // sync of a file
	SyncDir // sync of a directory
	Rename
	Remove
	kinds
)

var kindNames = [kinds]string{"create", "mkdir", "open", "read", "write", "punch", "sync", "syncdir", "rename", "remove"}

func (k Kind) String() string { return kindNames[k] }

// Op describes one file system call.
type Op struct {
	Kind  Kind
	Path  string
	Off   int64
	Len   int
	Call  int64 // position among all calls, starting at 1
	Sync  int64 // number of syncs so far, including this call if it is a sync
	Grows bool  // the call needs to allocate disk space
	Part  int   // for a failing Write, the bytes to write before the error; defaults to Len

	file *file
	undo *undo
}

// Base returns the last element of the path.
func (o *Op) Base() string { return path.Base(o.Path) }

// Hooks observe the calls to a disk and can fail them. They run without any lock held, on every
// goroutine that uses the disk.
type Hooks struct {
	// Before runs before each call and may fail it by returning an error. A failed call has no
	// effect, except that a write stores its first Part bytes and a sync persists a random subset
	// of pages. ErrPretend skips the call and reports success.
	Before func(*Op) error
	// After runs when a call that modifies the disk has succeeded, before that call returns.
	After func(*Op)
}

// ErrPretend can be returned by Hooks.Before to skip a call and report success.
var ErrPretend = errors.New("report success without performing the call")

// Watch installs hooks, or removes them if h is nil.
func (f *FS) Watch(h *Hooks) { f.hooks.Store(h) }

// Calls returns the number of calls and of syncs so far.
func (f *FS) Calls() (calls, syncs int64) { return f.calls.Load(), f.syncs.Load() }

// before counts a call and runs the Before hook.
func (f *FS) before(op *Op) error {
	op.Call = f.calls.Add(1)
	if op.Kind == Sync || op.Kind == SyncDir {
		op.Sync = f.syncs.Add(1)
	} else {
		op.Sync = f.syncs.Load()
	}
	op.Part = op.Len
	h := f.hooks.Load()
	if h == nil || h.Before == nil {
		return nil
	}
	if op.Kind == Write {
		f.mu.RLock()
		op.Grows = f.copies.Load() || op.file.n.grows(op.Off, op.Len)
		f.mu.RUnlock()
	}
	return h.Before(op)
}

// do runs a call that modifies the disk, between the Before and After hooks.
func (f *FS) do(op Op, run func(*Op) error) error {
	err := f.before(&op)
	if errors.Is(err, ErrPretend) {
		return nil
	}
	f.mu.Lock()
	if err != nil {
		switch op.Kind {
		case Sync, SyncDir:
			f.syncFailed(op.file.n)
		case Write:
			if op.Part < op.Len {
				err = errors.Join(err, run(&op))
			}
		}
		f.mu.Unlock()
		return err
	}
	err = run(&op)
	f.mu.Unlock()
	if h := f.hooks.Load(); err == nil && h != nil && h.After != nil {
		h.After(&op)
	}
	return err
}

// Limit sets the disk's capacity in bytes. 0 means unlimited.
func (f *FS) Limit(bytes int64) {
	f.mu.Lock()
	f.limit = bytes / pageSize
	f.mu.Unlock()
}

// CopyOnWrite makes the disk behave like btrfs: when it is full, overwrites and renames fail too,
// while removals and punches still work.
func (f *FS) CopyOnWrite() { f.copies.Store(true) }

// Used returns the number of allocated bytes.
func (f *FS) Used() int64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.used * pageSize
}

// GetDiskUsage returns the disk's capacity and usage, or vfs.ErrUnsupported if no limit is set.
func (f *FS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.limit == 0 {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return vfs.DiskUsage{AvailBytes: uint64(max(0, f.limit-f.used)) * pageSize, TotalBytes: uint64(f.limit) * pageSize,
		UsedBytes: uint64(f.used) * pageSize}, nil
}

// Flip inverts one bit of a file, both on disk and in the cache.
func (f *FS) Flip(name string, off int64, bit uint) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.find(name)
	if n == nil || n.isDir() || off < 0 || off >= n.size {
		return pathError("flip", name, fs.ErrNotExist)
	}
	i := int(off / pageSize)
	flip := func(pages []*page) {
		if i >= len(pages) {
			return
		}
		fresh := new(page)
		if pages[i] != nil {
			*fresh = *pages[i]
		}
		fresh[off%pageSize] ^= 1 << (bit % 8)
		pages[i] = fresh
	}
	same := i < len(n.disk) && i < len(n.now) && n.disk[i] == n.now[i]
	if i >= len(n.now) {
		return pathError("flip", name, syscall.EINVAL)
	}
	flip(n.now)
	if same {
		n.disk[i] = n.now[i]
	} else {
		flip(n.disk)
	}
	return nil
}

// List returns the names in a directory.
func (f *FS) List(dir string) ([]string, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n := f.find(dir)
	if n == nil || !n.isDir() {
		return nil, pathError("list", dir, fs.ErrNotExist)
	}
	return slices.Sorted(maps.Keys(n.names)), nil
}

// Stat returns information about a file.
func (f *FS) Stat(name string) (vfs.FileInfo, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n := f.find(name)
	if n == nil {
		return nil, pathError("stat", name, fs.ErrNotExist)
	}
	return info{path.Base(name), n.size, n.isDir()}, nil
}

// PathBase calls path.Base.
func (f *FS) PathBase(p string) string { return path.Base(p) }

// PathJoin calls path.Join.
func (f *FS) PathJoin(elem ...string) string { return path.Join(elem...) }

// PathDir calls path.Dir.
func (f *FS) PathDir(p string) string { return path.Dir(p) }

// Unwrap returns nil, because FS does not wrap another file system.
func (f *FS) Unwrap() vfs.FS { return nil }
