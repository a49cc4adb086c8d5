package session

import (
	"cmp"
	"errors"
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/statx"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/telemetry"
)

func onInode(op remote.Op, h *fuse.InHeader) *remote.Request { return inDirectory(op, h, "") }

func (r remoteWorker) attr(q *remote.Request, out *fuse.AttrOut) (birth meta.Time, _ fuse.Status) {
	reply, status := r.do(q)
	out.SetTimeout(r.inodes.timeout(reply.Attr(), r.w.s.remote.client))
	fillRemoteAttr(reply.Attr(), &out.Attr)
	return reply.Inode.Btime, status
}

func (r remoteWorker) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	getAttr := func() fuse.Status {
		_, status := r.getAttr(in, out)
		return status
	}
	if in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
		return r.revalidate(meta.Ino(in.NodeId), &out.Attr, getAttr)
	}
	return getAttr()
}

func (r remoteWorker) Statx(_ <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	return statx.Serve(in, out, r.getAttr)
}

func (r remoteWorker) getAttr(in *fuse.GetAttrIn, out *fuse.AttrOut) (birth meta.Time, _ fuse.Status) {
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
	_, status := r.attr(q, out)
	if status.Ok() {
		r.inodes.deferVersion(q.Ino, out)
	}
	return status
}

func (r remoteWorker) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	r.w.caller.IO.SetRange(int64(in.Offset), int(in.Size))
	q := onInode(remote.OpRead, &in.InHeader)
	r.inodes.applied(q.Ino, 0)
	q.Offset, q.Length, q.Into = in.Offset, uint64(len(buf)), buf
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 { // the reply fills cached pages
		if r.refusesPages(in) {
			return nil, fuse.EIO
		}
		r.w.s.remote.pages.fill(q.Ino, in.Fh)
		defer r.w.s.remote.overtaking.beginRead(r.access(in.NodeId, in.Offset, len(buf)))()
	}
	reply, status := r.do(q)
	if !status.Ok() {
		return nil, status
	}
	return fuse.ReadResultData(reply.Data), fuse.OK
}

func (r remoteWorker) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (written uint32, _ fuse.Status) {
	r.w.caller.IO.SetRange(int64(in.Offset), len(data))
	q := onInode(remote.OpWrite, &in.InHeader)
	q.Offset, q.Data = in.Offset, data
	r.inodes.applied(q.Ino, in.Offset+uint64(len(data)))
	if err := r.w.s.remote.dirLocks.admit(); err != nil && !r.w.resent { // a resent write may have taken effect
		status := r.w.status(err)
		if in.WriteFlags&writeCache != 0 {
			r.loseWriteback(q.Ino, syscall.Errno(status))
		}
		return 0, status
	}
	if in.WriteFlags&writeCache != 0 {
		if in.Fh&unmappable != 0 {
			r.loseWriteback(q.Ino, syscall.EBUSY)
			return 0, fuse.EBUSY
		}
		q.Flags = remote.WriteStored
		defer r.w.s.remote.mapped.BeginWriteback(q.Ino, in.Offset, data)()
	} else if in.Flags&syscall.O_APPEND != 0 {
		q.Flags = remote.WriteAppend
		defer r.beginAppend(in, q)()
	}
	if in.WriteFlags&writeCache == 0 && in.Flags&syscall.O_DIRECT == 0 {
		end := r.protectWrite(in, data)
		defer func() { end(written) }()
	}
	if in.WriteFlags&(writeCache|fuse.WRITE_LOCKOWNER) == 0 {
		r.w.s.remote.pages.fill(q.Ino, in.Fh)
	}
	if in.WriteFlags&writeCache == 0 && r.w.s.remote.mapped.WasMapped(q.Ino) {
		r.w.markGrowing(in.NodeId)
	}
	if in.WriteFlags&fuse.WRITE_LOCKOWNER != 0 {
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
	if behind.report(from, &reply); q.Flags&remote.WriteStored != 0 && reply.Errno == 0 {
		r.w.s.remote.pages.stored(q.Ino)
	} else if q.Flags&remote.WriteStored != 0 {
		r.loseWriteback(q.Ino, syscall.Errno(reply.Errno))
	}
	return uint32(reply.Value), status
}

// loseWriteback makes fsync and syncfs report that the kernel has dropped a mapped page of a file.
func (r remoteWorker) loseWriteback(ino meta.Ino, cause syscall.Errno) {
	r.w.s.remote.lostWrites.Store(uint64(ino), cause)
	r.w.s.lostWriteback.Store(ino, true)
}

// removeCapabilities does for a write that bypasses the page cache what the kernel does before any other.
func (r remoteWorker) removeCapabilities(ino meta.Ino) error {
	if !r.inodes.tracks(ino) { // an earlier sidecar has opened the file, and no write returns attributes
		reply, err := r.ask(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
		if err = cmp.Or(err, reply.Err()); err != nil {
			return err
		}
		r.inodes.observe(reply.Attr(), false)
	}
	if r.inodes.lacksXattr(ino, xattrCapability) {
		return nil
	}
	// A request without an ID is always executed.
	reply, err := r.w.s.remote.client.Do(&remote.Request{Op: remote.OpRemoveXattr, Ino: ino, Name: xattrCapability})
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
