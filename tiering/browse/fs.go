package browse

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/statx"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
)

const (
	// requestTimeout is how long a FUSE request waits for the bucket.
	requestTimeout = 30 * time.Second
	// cacheTime is how long the kernel may cache the entries and attributes of a snapshot.
	cacheTime = 24 * time.Hour
)

// FS is a FUSE file system with one subdirectory per snapshot. It can share a FUSE connection with
// a volume: its node IDs start at ListNode, and it never returns ENOSYS for an operation that
// volumes support, because ENOSYS disables the operation for the whole connection.
type FS struct {
	readOnly
	b       *Browser
	logger  *slog.Logger
	tags    tags
	listing atomic.Bool
	timeout time.Duration
	root    *pack.Manifest // set only in a RootFS
}

// NewFS returns the file system and starts checking in the background whether snapshots exist.
func NewFS(b *Browser, logger *slog.Logger) *FS {
	fs := &FS{readOnly: readOnly{fuse.NewDefaultRawFileSystem()}, b: b, logger: logger, timeout: requestTimeout,
		tags: tags{given: map[uint64]pack.Snapshot{}}}
	fs.Entry(&fuse.EntryOut{})
	return fs
}

// Entry fills in the entry of the snapshot list directory, or returns false if there are known to
// be no snapshots. It never waits for the bucket, because the kernel holds the lock of the parent
// directory. Instead it refreshes the list in the background for the next call.
func (fs *FS) Entry(out *fuse.EntryOut) bool {
	known, listed := fs.b.known()
	if len(known) == 0 && time.Since(listed) > listTTL && !fs.listing.Swap(true) {
		go fs.serve(func(ctx context.Context) error {
			defer fs.listing.Store(false)
			_ = fs.b.refresh(ctx) // a later listing of the directory reports the error
			return nil
		})
	}
	if len(known) == 0 && !listed.IsZero() {
		return false
	}
	*out = fuse.EntryOut{NodeId: ListNode, Attr: listAttr()}
	return true
}

func (fs *FS) isList(node uint64) bool { return fs.root == nil && node <= ListNode }

func (fs *FS) snapshotOf(ctx context.Context, node uint64) (pack.Snapshot, error) {
	if fs.root != nil {
		return pack.Snapshot{Number: fs.root.Number, Time: fs.root.Time}, nil
	}
	return fs.tags.snapshotOf(ctx, fs.b, node)
}

// listAttr returns the attributes of the snapshot list directory. The timestamps change on every
// call, so that the kernel does not cache the listing.
func listAttr() fuse.Attr {
	a, now := fuse.Attr{Ino: numberOfNode(ListNode), Mode: syscall.S_IFDIR | 0o555, Nlink: 1, Blksize: record.BlockSize}, time.Now()
	a.SetTimes(&now, &now, &now)
	return a
}

// serve runs work with a timeout and converts its error to a FUSE status. Only a bare errno, which
// comes from the file system, is passed through. A wrapped errno comes from a socket or disk and
// would mislead the application.
func (fs *FS) serve(work func(context.Context) error) fuse.Status {
	ctx, cancel := context.WithTimeout(context.Background(), fs.timeout)
	defer cancel()
	err := work(ctx)
	if errno, ok := any(err).(syscall.Errno); ok || err == nil {
		return fuse.Status(errno)
	}
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return fuse.Status(syscall.ESTALE)
	}
	fs.logger.Error("cannot read snapshot", "err", err)
	return fuse.EIO
}

// file is an inode together with the file system of its snapshot.
type file struct {
	*cachefs.FS
	ino        meta.Ino
	base       uint64 // node ID without the inode bits
	generation uint64
}

func (fs *FS) with(node uint64, read func(file) error) fuse.Status {
	return fs.serve(func(ctx context.Context) error {
		s, err := fs.snapshotOf(ctx, node)
		if err != nil {
			return err
		}
		return fs.b.Read(ctx, s, func(im cachefs.Image) error {
			volume := cachefs.ReadOnly(im, fs.b.cfg.Catalogue.Keys)
			return read(file{volume, inoOf(node), node &^ inoMask, uint64(s.Time.UnixNano())})
		})
	})
}

func (f file) attr(a *cachefs.Attr) fuse.Attr {
	out := fuse.Attr{
		Ino: numberOfNode(f.base | uint64(a.Ino)), Size: a.Size, Blocks: a.Blocks * 8, Mode: a.Mode, Nlink: a.Nlink, Rdev: a.Rdev,
		Atime: uint64(a.Atime.Sec), Mtime: uint64(a.Mtime.Sec), Ctime: uint64(a.Ctime.Sec),
		Atimensec: a.Atime.Nsec, Mtimensec: a.Mtime.Nsec, Ctimensec: a.Ctime.Nsec,
		Uid: a.UID, Gid: a.GID, Blksize: record.ChunkSize,
	}
	if a.Flags&meta.FlagInline != 0 {
		out.Blocks = max(out.Blocks, (a.Size+511)/512)
	}
	return out
}

func (f file) entry(a *cachefs.Attr, out *fuse.EntryOut) error {
	if a.Ino > inoMask {
		return syscall.EOVERFLOW
	}
	*out = fuse.EntryOut{NodeId: f.base | uint64(a.Ino), Generation: f.generation, Attr: f.attr(a)}
	// The entry of a snapshot's root is not cached, because the name may be deleted or reused.
	if out.SetAttrTimeout(cacheTime); a.Ino != meta.Root {
		out.SetEntryTimeout(cacheTime)
	}
	return nil
}

// Lookup implements fuse.RawFileSystem.
func (fs *FS) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	node := h.NodeId
	if fs.isList(node) {
		status := fs.serve(func(ctx context.Context) (err error) {
			node, err = fs.rootOf(ctx, name)
			return err
		})
		if name = "."; !status.Ok() {
			return status
		}
	}
	return fs.with(node, func(f file) error {
		a, err := f.Lookup(f.ino, name)
		if err != nil {
			return err
		}
		if err = f.entry(&a, out); f.refusesWriters(name, &a) {
			out.Gid = math.MaxUint32
			out.SetEntryTimeout(0)
			out.SetAttrTimeout(0)
		}
		return err
	})
}

// refusesWriters reports whether an open of a file for writing must fail. A volume's kernel opens files without a
// request, so the first change fails instead. SQLite, however, reads a database with a write-ahead log only if it can
// either change the index of that log, or not even open it for writing.
//
// The lookup before each open of such a file therefore reports an invalid group, for which the kernel refuses all
// writers with EACCES. Those attributes expire at once, so stat and the check for a reader get the real group.
func (f file) refusesWriters(name string, a *cachefs.Attr) bool {
	return f.base != 0 && a.Mode&syscall.S_IFMT == syscall.S_IFREG && strings.HasSuffix(name, "-shm")
}

func (fs *FS) rootOf(ctx context.Context, name string) (uint64, error) {
	if _, err := pack.ParseNumber(name); err != nil && snapshot.CheckName(name) != nil {
		return 0, syscall.ENOENT // avoid a bucket request when shells probe for .git and similar
	}
	s, err := fs.b.Find(ctx, name)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return 0, syscall.ENOENT
	} else if err != nil {
		return 0, err
	}
	return fs.tags.rootOf(s), nil
}

// GetAttr implements fuse.RawFileSystem.
func (fs *FS) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	_, status := fs.getAttr(in, out)
	return status
}

// Statx implements fuse.RawFileSystem.
func (fs *FS) Statx(_ <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	return statx.Serve(in, out, fs.getAttr)
}

func (fs *FS) getAttr(in *fuse.GetAttrIn, out *fuse.AttrOut) (birth meta.Time, status fuse.Status) {
	if fs.isList(in.NodeId) {
		out.Attr = listAttr()
		return birth, fuse.OK
	}
	status = fs.with(in.NodeId, func(f file) error {
		a, err := f.Attr(f.ino)
		out.Attr, birth = f.attr(&a), a.Btime
		out.SetTimeout(cacheTime)
		return err
	})
	return birth, status
}

// ReadDir implements fuse.RawFileSystem.
func (fs *FS) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return fs.readDir(in, func(e fuse.DirEntry) *fuse.EntryOut {
		if !out.AddDirEntry(e) {
			return nil
		}
		return &fuse.EntryOut{}
	})
}

// ReadDirPlus implements fuse.RawFileSystem.
func (fs *FS) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return fs.readDir(in, out.AddDirLookupEntry)
}

func (fs *FS) readDir(in *fuse.ReadIn, add func(fuse.DirEntry) *fuse.EntryOut) fuse.Status {
	if fs.isList(in.NodeId) {
		return fs.serve(func(ctx context.Context) error { return fs.readList(ctx, in.Offset, add) })
	}
	return fs.with(in.NodeId, func(f file) error {
		return f.ReadDirAttr(f.ino, in.Offset, func(e meta.CookieEntry, a *cachefs.Attr) bool {
			out := add(fuse.DirEntry{Mode: uint32(e.Type) << 12, Name: e.Name, Ino: numberOfNode(f.base | uint64(e.Ino)), Off: e.Cookie})
			if out != nil && a != nil && !f.refusesWriters(e.Name, a) {
				_ = f.entry(a, out) // on error, the kernel looks the name up separately
			}
			return out != nil
		})
	})
}

// readList lists each snapshot under its name, or under its number if a newer snapshot has the same
// name.
func (fs *FS) readList(ctx context.Context, after uint64, add func(fuse.DirEntry) *fuse.EntryOut) (err error) {
	all, _ := fs.b.known()
	if after == 0 {
		all, err = fs.b.List(ctx)
	}
	entries, taken := []fuse.DirEntry{}, map[string]bool{}
	for _, s := range slices.Backward(all) {
		e := fuse.DirEntry{Name: nameOf(s), Ino: numberOfNode(fs.tags.rootOf(s))}
		if taken[e.Name] {
			e.Name = numberOf(s)
		}
		entries, taken[e.Name] = append(entries, e), true
	}
	entries = append(entries, fuse.DirEntry{Name: "..", Ino: fuse.FUSE_ROOT_ID}, fuse.DirEntry{Name: ".", Ino: numberOfNode(ListNode)})
	slices.Reverse(entries)
	for i, e := range entries {
		if e.Mode, e.Off = syscall.S_IFDIR, uint64(i+1); e.Off > after && add(e) == nil {
			break
		}
	}
	return err
}
