package session

import (
	"cmp"
	"errors"
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/remote"
	"github.com/remora-storage/remora/telemetry"
)

func onInode(op remote.Op, h *fuse.InHeader) *remote.Request { return inDirectory(op, h, "") }

func (r remoteWorker) attr(q *remote.Request, out *fuse.AttrOut) fuse.Status {
	reply, status := r.do(q)
	out.SetTimeout(remoteCacheTime)
	fillRemoteAttr(reply.Attr(), &out.Attr)
	return status
}

func (r remoteWorker) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	defer r.w.holdNewSize(in, &out.Attr)
	return r.attr(onInode(remote.OpGetAttr, &in.InHeader), out)
}

func (r remoteWorker) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	q := onInode(remote.OpSetAttr, &in.InHeader)
	q.Data = remote.EncodeSetAttr(setAttr(in))
	if in.Valid&fuse.FATTR_SIZE != 0 && in.Size > 0 { // see growth.go
		r.w.markGrowing(in.NodeId)
		defer r.w.s.known(q.Ino) // expires the cached attributes
	}
	return r.attr(q, out)
}

// handle describes a file that the current request opens. The request's ID is a file handle that no
// sidecar of the mount uses again.
func (r remoteWorker) handle(flags uint32) fuse.OpenOut {
	out := fuse.OpenOut{Fh: r.w.caller.Unique}
	if r.bypassesCache(flags) {
		out.OpenFlags = fuse.FOPEN_DIRECT_IO
	}
	return out
}

// bypassesCache reports whether a file with these flags of open(2) uses no cached pages. Appends must not, because
// the owner chooses their offset, and the kernel would split them at page boundaries. O_APPEND can also be set
// later, so that applies to all files that are only written, unless the kernel would then leave mappings stale.
// With directWrites, it applies to all writable files.
func (r remoteWorker) bypassesCache(flags uint32) bool {
	return flags&syscall.O_APPEND != 0 || r.w.s.openFlags(flags)&fuse.FOPEN_DIRECT_IO != 0 ||
		flags&syscall.O_ACCMODE == syscall.O_WRONLY && r.w.s.flags&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0
}

// Open gets the file's attributes, because no lookup precedes the open of a file that is bind-mounted.
func (r remoteWorker) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	*out = r.handle(in.Flags)
	reply, err := r.ask(onInode(remote.OpGetAttr, &in.InHeader))
	if err = cmp.Or(err, reply.Err()); err != nil {
		return r.w.status(err)
	}
	current, err := r.inodes.open(reply.Attr(), out.Fh)
	if current {
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	}
	return r.w.status(err)
}

func (r remoteWorker) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	r.w.caller.IO.SetRange(int64(in.Offset), int(in.Size))
	q := onInode(remote.OpRead, &in.InHeader)
	q.Offset, q.Length, q.Into = in.Offset, uint64(len(buf)), buf
	if in.Flags&(syscall.O_DIRECT|syscall.O_APPEND) == 0 { // the reply fills cached pages
		defer r.w.s.remote.overtaking.beginRead(r.access(in.NodeId, in.Offset, len(buf)))()
	}
	reply, status := r.do(q)
	if !status.Ok() {
		return nil, status
	}
	return fuse.ReadResultData(reply.Data), fuse.OK
}

func (r remoteWorker) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	r.w.caller.IO.SetRange(int64(in.Offset), len(data))
	q := onInode(remote.OpWrite, &in.InHeader)
	q.Offset, q.Data = in.Offset, data
	if in.WriteFlags&writeCache != 0 {
		q.Flags = remote.WriteStored
		defer r.w.s.remote.mapped.BeginWriteback(q.Ino, in.Offset, data)()
	} else if in.Flags&syscall.O_APPEND != 0 {
		q.Flags = remote.WriteAppend
	} else if in.Flags&syscall.O_DIRECT == 0 {
		defer r.protectWrite(in, data)()
	}
	if in.WriteFlags&writeCache == 0 && r.w.s.remote.mapped.WasMapped(q.Ino) {
		r.w.markGrowing(in.NodeId)
	}
	if in.WriteFlags&writeCache == 0 && r.bypassesCache(in.Flags) {
		if err := r.removeCapabilities(q.Ino); err != nil {
			return 0, r.w.status(err)
		}
	}
	if in.WriteFlags&writeKillSuidgid != 0 {
		q.Flags |= remote.WriteKillSetID
	}
	behind := r.w.s.behind
	if err := behind.failure(q.Ino, in.Fh); err != nil && q.Flags&remote.WriteStored == 0 {
		return 0, r.w.status(err)
	}
	from, early := r.extendStream(in)
	if from != nil {
		q.Flags |= remote.WriteReportSpace
	}
	if early {
		return uint32(len(data)), r.w.status(r.writeBehind(q, in.Fh, from))
	}
	reply, status := r.do(q)
	if behind.report(from, &reply); q.Flags&remote.WriteStored != 0 && reply.Errno != 0 {
		r.w.s.remote.lostWrites.Store(in.NodeId, true)
		r.w.s.lostWriteback.Store(true)
	}
	return uint32(reply.Value), status
}

// removeCapabilities does for a write that bypasses the page cache what the kernel does before any other.
func (r remoteWorker) removeCapabilities(ino meta.Ino) error {
	if !r.inodes.tracks(ino) { // an earlier sidecar has opened the file, and no write returns attributes
		reply, err := r.ask(&remote.Request{Args: remote.Args{Op: remote.OpGetAttr, Ino: ino}})
		if err = cmp.Or(err, reply.Err()); err != nil {
			return err
		}
		r.inodes.observe(reply.Attr(), false)
	}
	if r.inodes.lacksXattr(ino, xattrCapability) {
		return nil
	}
	// A request without an ID is always executed.
	reply, err := r.w.s.remote.client.Do(&remote.Request{Args: remote.Args{Op: remote.OpRemoveXattr, Ino: ino}, Name: xattrCapability})
	if err = cmp.Or(err, reply.Err()); err != nil && !errors.Is(err, syscall.ENODATA) {
		return err
	}
	r.inodes.removedCapabilities(ino)
	return nil
}

// Fsync waits only for write-behind, because any other write was durable before its reply. It fails for a
// file that has lost the writeback of a mapped page.
func (r remoteWorker) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if _, lost := r.w.s.remote.lostWrites.Load(in.NodeId); lost {
		return fuse.EIO
	}
	return r.w.status(r.flushWrites(meta.Ino(in.NodeId), 0))
}

func (r remoteWorker) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	r.w.caller.IO.SetRange(int64(in.Offset), int(in.Length))
	q := onInode(remote.OpFallocate, &in.InHeader)
	q.Mode, q.Offset, q.Length = in.Mode, in.Offset, in.Length
	if in.Mode&cachefs.FallocKeepSize == 0 {
		r.w.markGrowing(in.NodeId)
	}
	partial := r.w.s.partialPages(in)
	if len(partial) == 0 {
		return r.status(q)
	}
	release := r.w.s.remote.mapped.KeepZero(q.Ino, in.Offset, in.Offset+in.Length)
	status := r.status(q)
	if status.Ok() && r.w.resent { // see zeroPartialPages; a request without an ID is always executed
		q.Unique = 0
		reply, err := r.w.s.remote.client.Do(q)
		status = r.w.status(cmp.Or(err, reply.Err()))
	}
	return r.w.dropKept(status, partial, release)
}

func (r remoteWorker) CopyFileRange(_ <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	r.w.caller.IO.SetRange(int64(in.OffIn), int(in.Len))
	q := onInode(remote.OpCopyRange, &in.InHeader)
	q.Offset, q.ToIno, q.ToOffset, q.Length = in.OffIn, meta.Ino(in.NodeIdOut), in.OffOut, in.Len
	q.Flags = uint32(r.w.s.pageSize())
	r.w.markGrowing(in.NodeIdOut)
	reply, status := r.do(q)
	return uint32(reply.Value), status
}

// Lseek reports a hole only after the kernel has written back what this pod has stored there through
// memory maps.
func (r remoteWorker) Lseek(_ <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	unseen := pages{node: in.NodeId, from: in.Offset, to: math.MaxInt64}
	switch status := r.seek(in, out); {
	case status == fuse.Status(syscall.ENXIO) && in.Whence == cachefs.SeekData: // a hole may reach the end
	case !status.Ok():
		return status
	case in.Whence == cachefs.SeekHole: // writeback can fill this hole, and then the next ones matter
		unseen.from = out.Offset
	case out.Offset == in.Offset:
		return fuse.OK
	default:
		unseen.to = out.Offset
	}
	if !r.w.s.writeBack(unseen) {
		return r.w.status(remote.ErrClosed)
	}
	return r.seek(in, out)
}

func (r remoteWorker) seek(in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	q := onInode(remote.OpSeek, &in.InHeader)
	q.Offset, q.Flags = in.Offset, in.Whence
	reply, status := r.do(q)
	out.Offset = reply.Value
	return status
}

func (r remoteWorker) StatFs(_ <-chan struct{}, h *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	reply, status := r.do(onInode(remote.OpStatfs, h))
	if !status.Ok() {
		return status
	}
	s, err := reply.Statfs()
	*out = statfsOut(s)
	return r.w.status(err)
}

// GetXAttr responds by itself if the latest attributes show that there is no such attribute. The kernel
// asks for the ACL and the capabilities of a file after each refresh of its attributes.
func (r remoteWorker) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dst []byte) (uint32, fuse.Status) {
	if r.inodes.lacksXattr(meta.Ino(h.NodeId), name) {
		return 0, fuse.ENODATA
	}
	reply, status := r.do(inDirectory(remote.OpGetXattr, h, name))
	if !status.Ok() {
		return 0, status
	}
	return r.w.xattr(reply.Data, nil, dst)
}

func (r remoteWorker) ListXAttr(_ <-chan struct{}, h *fuse.InHeader, dst []byte) (uint32, fuse.Status) {
	reply, status := r.do(onInode(remote.OpListXattr, h))
	if !status.Ok() {
		return 0, status
	}
	return r.w.xattr(xattrList(h, reply.Names()), nil, dst)
}

func (r remoteWorker) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	if name == telemetry.TraceparentXattr || r.w.refusedACL(name) { // neither reaches the volume
		return r.w.SetXAttr(cancel, in, name, data)
	}
	q := inDirectory(remote.OpSetXattr, &in.InHeader, name)
	q.Data, q.Flags = data, r.w.xattrFlags(in)
	return r.status(q)
}

func (r remoteWorker) RemoveXAttr(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return r.status(inDirectory(remote.OpRemoveXattr, h, name))
}
