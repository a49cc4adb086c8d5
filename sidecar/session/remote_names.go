package session

import (
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

const (
	// remoteCacheTime is how long the kernel keeps the attributes of inodes other than regular files.
	remoteCacheTime = time.Second
	// remoteBlockSize is the st_blksize of a remote mount. Applications that choose their buffers by it
	// then need fewer commits.
	remoteBlockSize = 128 << 10
	// lastEntry marks the offset of a listing's last entry, which saves the request that would find no more.
	lastEntry = 1 << 62
)

func fillRemoteAttr(a *cachefs.Attr, out *fuse.Attr) {
	fillAttr(a, out)
	out.Blksize = remoteBlockSize
}

// entry forwards a request that gives the kernel an inode. If opened is not nil, it also opens the inode.
func (r remoteWorker) entry(q *remote.Request, opened *opening, out *fuse.EntryOut) fuse.Status {
	defer r.inodes.beginNaming().Done()
	if len(q.Name) > cachefs.MaxName {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	reply, status := r.do(q)
	if !status.Ok() {
		return status
	}
	a := reply.Attr()
	if q.Name == "." && a.Nlink == 0 { // the handle of a deleted file, which the owner may be about to remove
		return fuse.Status(syscall.ESTALE)
	} else if opened == nil {
		r.inodes.named(a.Ino, 0)
		out.SetAttrTimeout(r.inodes.timeout(a, r.w.s.remote.client))
	} else {
		r.finishOpen(opened, a.Ino, reply.Value != remote.NotMappable)
		r.inodes.named(a.Ino, opened.out.Fh)
		out.SetAttrTimeout(r.inodes.createdTimeout(a, opened.flags))
	}
	r.w.found(a, uint64(q.Ino))
	out.NodeId, out.Generation = uint64(a.Ino), 1
	fillRemoteAttr(a, &out.Attr)
	return fuse.OK
}

func inDirectory(op remote.Op, h *fuse.InHeader, name string) *remote.Request {
	return &remote.Request{Op: op, Ino: meta.Ino(h.NodeId), Name: name}
}

func (r remoteWorker) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	return r.entry(inDirectory(remote.OpLookup, h, name), nil, out)
}

func (r remoteWorker) Forget(node, _ uint64) { r.inodes.forget(meta.Ino(node)) }

func creation(op remote.Op, h *fuse.InHeader, name string, n cachefs.Node) *remote.Request {
	return remote.Creation(op, meta.Ino(h.NodeId), name, n)
}

func (r remoteWorker) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	n := cachefs.Node{Mode: in.Mode, Umask: r.w.umask(in.Umask), Rdev: in.Rdev}
	return r.entry(creation(remote.OpCreate, &in.InHeader, name, n), nil, out)
}

func (r remoteWorker) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	n := cachefs.Node{Mode: in.Mode&0o7777 | syscall.S_IFDIR, Umask: r.w.umask(in.Umask)}
	return r.entry(creation(remote.OpCreate, &in.InHeader, name, n), nil, out)
}

func (r remoteWorker) Symlink(_ <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return r.entry(creation(remote.OpCreate, h, name, cachefs.Node{Mode: syscall.S_IFLNK | 0o777, Target: target}), nil, out)
}

// Create opens a file that another client has created since the kernel's lookup. If the owner cannot check its
// permissions, Create returns ESTALE, after which the kernel repeats the lookup once.
func (r remoteWorker) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	q := creation(remote.OpCreate, &in.InHeader, name, r.w.regular(in))
	q.Flags = existingAccess(in.Flags)
	status := r.createAndOpen(q, in, out)
	if status == fuse.Status(syscall.EEXIST) && in.Flags&syscall.O_EXCL == 0 {
		return fuse.Status(syscall.ESTALE)
	}
	return status
}

// existingAccess converts the flags of open(2) to those of remote.OpCreate.
func existingAccess(open uint32) (flags uint32) {
	if open&syscall.O_EXCL != 0 {
		return 0
	}
	if open&syscall.O_ACCMODE != syscall.O_WRONLY {
		flags |= remote.CreateOrRead
	}
	if open&syscall.O_ACCMODE != syscall.O_RDONLY {
		flags |= remote.CreateOrWrite
	}
	if open&syscall.O_TRUNC != 0 {
		flags |= remote.CreateOrTruncate
	}
	return flags
}

func (r remoteWorker) Tmpfile(_ <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	return r.createAndOpen(creation(remote.OpTmpfile, &in.InHeader, "", r.w.regular(in)), in, out)
}

func (r remoteWorker) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	return r.entry(&remote.Request{Op: remote.OpLink, Ino: meta.Ino(in.Oldnodeid), ToIno: meta.Ino(in.NodeId),
		Name: name}, nil, out)
}

func (r remoteWorker) Unlink(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return r.status(inDirectory(remote.OpUnlink, h, name))
}

func (r remoteWorker) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return r.status(inDirectory(remote.OpRmdir, h, name))
}

func (r remoteWorker) Rename(_ <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	q := inDirectory(remote.OpRename, &in.InHeader, name)
	q.ToIno, q.ToName, q.Flags = meta.Ino(in.Newdir), newName, in.Flags
	return r.status(q)
}

func (r remoteWorker) Readlink(_ <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	reply, status := r.do(onInode(remote.OpReadlink, h))
	return reply.Data, status
}

func (r remoteWorker) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	if r.w.s.remote.dirLocks.listed(in.Fh); in.Offset&lastEntry != 0 {
		r.w.s.listings.end(in.NodeId, in.Offset>>slotShift%listingSlots)
		return fuse.OK
	}
	l, q := listing{s: r.w.s, dir: in.NodeId, after: in.Offset % (1 << slotShift)}, onInode(remote.OpReadDir, &in.InHeader)
	q.Offset, q.Length = l.after, uint64(in.Size)
	reply, status := r.do(q)
	entries, err := reply.Entries()
	if !status.Ok() || err != nil {
		return max(status, r.w.status(err))
	}
	l.slot, l.limit = r.w.s.listings.limit(in.NodeId, in.Offset, reply.Value)
	defer l.finish()
	for i, e := range entries {
		name, ok := l.entry(e)
		if reply.End && i == len(entries)-1 {
			name.Off |= lastEntry
		}
		if !ok || !out.AddDirEntry(name) {
			break
		}
	}
	return fuse.OK
}
