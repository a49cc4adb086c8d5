package session

import (
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// cacheTime is how long the kernel may cache names and attributes. This mount is the only writer,
// so the time is effectively unlimited.
const cacheTime = 365 * 24 * time.Hour

// attrTime returns how long the kernel may cache the attributes of a file.
func attrTime(a *cachefs.Attr) time.Duration {
	if a.Mapped {
		return cachefs.MappedFor
	}
	return cacheTime
}

func fillAttr(a *cachefs.Attr, out *fuse.Attr) {
	*out = fuse.Attr{
		Ino: uint64(a.Ino), Size: a.Size, Blocks: a.Blocks * 8, Mode: a.Mode, Nlink: a.Nlink, Rdev: a.Rdev, Blksize: 4096,
		Atime: uint64(a.Atime.Sec), Mtime: uint64(a.Mtime.Sec), Ctime: uint64(a.Ctime.Sec),
		Atimensec: a.Atime.Nsec, Mtimensec: a.Mtime.Nsec, Ctimensec: a.Ctime.Nsec,
		Uid: a.UID, Gid: a.GID,
	}
	switch {
	case a.Flags&meta.FlagInline != 0:
		out.Blocks = max(out.Blocks, (a.Size+511)/512) // an inline file has blocks only after fallocate
	case a.Blocks == 0 && a.Size > 0 && a.Mode&syscall.S_IFMT == syscall.S_IFREG:
		// The kernel may hold dirty pages that were not written back yet (writeback.go). Report one
		// block, because tar -S treats a file without blocks as empty.
		out.Blocks = 1
	}
}

func fillEntry(a *cachefs.Attr, out *fuse.EntryOut) {
	out.NodeId, out.Generation = uint64(a.Ino), 1
	out.SetEntryTimeout(cacheTime)
	out.SetAttrTimeout(attrTime(a))
	fillAttr(a, &out.Attr)
}

// Lookup replies to a missing name with node ID 0, which the kernel caches as a negative entry.
func (w *worker) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	a, err := w.fs.Lookup(meta.Ino(h.NodeId), name)
	if err == nil && name == "." && a.Nlink == 0 { // the handle of a deleted file, whose removal may have begun
		w.fs.Forget(a.Ino, 1)
		err = syscall.ESTALE
	}
	status := w.status(err)
	switch status {
	case fuse.OK:
		if name != "." {
			w.found(&a, h.NodeId)
		}
		fillEntry(&a, out)
	case fuse.ENOENT:
		if !w.lookupSnapshots(h.NodeId, name, out) {
			out.NodeId = 0
			out.SetEntryTimeout(cacheTime)
		}
		return fuse.OK
	}
	return status
}

func (w *worker) Forget(node, n uint64) { w.fs.Forget(meta.Ino(node), n) }

// create implements the operations that create an inode with a name.
func (w *worker) create(parent uint64, name string, n cachefs.Node, out *fuse.EntryOut) fuse.Status {
	a, err := w.firstEntry(func() (cachefs.Attr, error) { return w.fs.Create(&w.caller, meta.Ino(parent), name, n) })
	if err == nil {
		w.found(&a, parent)
		fillEntry(&a, out)
	}
	return w.status(err)
}

// firstEntry calls run, unless the request is resent and has already taken effect. In that case it
// returns the inode from the first execution.
func (w *worker) firstEntry(run func() (cachefs.Attr, error)) (cachefs.Attr, error) {
	b, ok := w.firstReply()
	if !ok {
		return run()
	}
	ino, ok := cachefs.AnswerIno(b)
	if !ok {
		return cachefs.Attr{}, syscall.EIO
	}
	a, err := w.fs.Attr(ino)
	if err == nil {
		w.fs.AddKernelRef(ino)
	}
	return a, err
}

// once runs a change that returns only a status, unless the request is resent and has already taken
// effect.
func (w *worker) once(run func() error) fuse.Status {
	if _, ok := w.firstReply(); ok {
		return fuse.OK
	}
	return w.status(run())
}

// umask returns the umask that the file system must apply: the request's umask with FUSE_DONT_MASK,
// and otherwise 0, because the kernel has already applied it.
func (w *worker) umask(of uint32) uint32 {
	if w.s.flags&fuse.CAP_DONT_MASK == 0 {
		return 0
	}
	return of
}

func (w *worker) regular(in *fuse.CreateIn) cachefs.Node {
	return cachefs.Node{Mode: in.Mode&0o7777 | syscall.S_IFREG, Umask: w.umask(in.Umask)}
}

func (w *worker) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return w.create(in.NodeId, name, cachefs.Node{Mode: in.Mode, Umask: w.umask(in.Umask), Rdev: in.Rdev}, out)
}

func (w *worker) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return w.create(in.NodeId, name, cachefs.Node{Mode: in.Mode&0o7777 | syscall.S_IFDIR, Umask: w.umask(in.Umask)}, out)
}

func (w *worker) Symlink(_ <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	if len(target) > cachefs.MaxSymlink {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	return w.create(h.NodeId, name, cachefs.Node{Mode: syscall.S_IFLNK | 0o777, Target: target}, out)
}

func (w *worker) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	out.OpenOut = fuse.OpenOut{OpenFlags: w.s.openFlags(in.Flags)}
	return w.create(in.NodeId, name, w.regular(in), &out.EntryOut)
}

func (w *worker) Tmpfile(_ <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	out.OpenOut = fuse.OpenOut{OpenFlags: w.s.openFlags(in.Flags)}
	a, err := w.firstEntry(func() (cachefs.Attr, error) {
		return w.fs.Tmpfile(&w.caller, meta.Ino(in.NodeId), w.regular(in))
	})
	if err == nil {
		w.found(&a, in.NodeId)
		fillEntry(&a, &out.EntryOut)
	}
	return w.status(err)
}

func (w *worker) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	a, err := w.firstEntry(func() (cachefs.Attr, error) {
		return w.fs.Link(&w.caller, meta.Ino(in.Oldnodeid), meta.Ino(in.NodeId), name)
	})
	if err == nil {
		fillEntry(&a, out)
	}
	return w.status(err)
}

func (w *worker) Unlink(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return w.once(func() error { return w.fs.Unlink(&w.caller, meta.Ino(h.NodeId), name) })
}

func (w *worker) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return w.once(func() error { return w.fs.Rmdir(&w.caller, meta.Ino(h.NodeId), name) })
}

func (w *worker) Rename(_ <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	if in.NodeId != in.Newdir {
		defer w.s.cfg.Trace.Moved()
		defer w.dropListing(in.Newdir, newName)
		defer w.dropListing(in.NodeId, name) // after an exchange
	}
	return w.once(func() error {
		return w.fs.Rename(&w.caller, meta.Ino(in.NodeId), name, meta.Ino(in.Newdir), newName, in.Flags)
	})
}

func (w *worker) Readlink(_ <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	b, err := w.fs.Readlink(meta.Ino(h.NodeId))
	return b, w.status(err)
}

// OpenDir returns ENOSYS, after which the kernel stops sending OPENDIR (NO_OPENDIR_SUPPORT) and may
// cache directory contents. Directory handles carry no state.
func (w *worker) OpenDir(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status {
	return fuse.ENOSYS
}

func (w *worker) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	l := w.beginListing(in)
	defer l.finish()
	return w.status(w.fs.ReadDir(meta.Ino(in.NodeId), l.after, func(e meta.CookieEntry) bool {
		name, ok := l.entry(e)
		return ok && out.AddDirEntry(name)
	}))
}

func (w *worker) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	l := w.beginListing(in)
	defer l.finish()
	return w.status(w.fs.ReadDirAttr(meta.Ino(in.NodeId), l.after, func(e meta.CookieEntry, a *cachefs.Attr) bool {
		name, ok := l.entry(e)
		if !ok {
			return false
		}
		entry := out.AddDirLookupEntry(name)
		if entry != nil && a != nil {
			w.found(a, in.NodeId)
			fillEntry(a, entry)
			w.fs.AddKernelRef(a.Ino)
		}
		return entry != nil
	}))
}
