package session

import (
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/statx"
	"github.com/remora-storage/remora/telemetry"
)

// These request flags from linux/fuse.h are not exported by go-fuse.
const (
	writeCache       = 1 << 0 // the write is page cache writeback of a memory mapping
	writeKillSuidgid = 1 << 2
	attrKillSuidgid  = 1 << 11
)

func (w *worker) attr(a *cachefs.Attr, err error, out *fuse.AttrOut) fuse.Status {
	if err == nil {
		out.SetTimeout(attrTime(a))
		fillAttr(a, &out.Attr)
	}
	return w.status(err)
}

func (w *worker) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	_, status := w.getAttr(in, out)
	return status
}

func (w *worker) Statx(_ <-chan struct{}, in *fuse.StatxIn, out *fuse.StatxOut) fuse.Status {
	return statx.Serve(in, out, w.getAttr)
}

func (w *worker) getAttr(in *fuse.GetAttrIn, out *fuse.AttrOut) (birth meta.Time, _ fuse.Status) {
	if in.NodeId == snapshotsNode {
		return birth, w.snapshotsAttr(&out.Attr)
	}
	a, err := w.fs.Attr(meta.Ino(in.NodeId))
	status := w.attr(&a, err, out)
	w.holdNewSize(in, &out.Attr)
	return a.Btime, status
}

func (w *worker) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	ino := meta.Ino(in.NodeId)
	if in.Valid&fuse.FATTR_SIZE != 0 && w.noteGrowth(in.NodeId, in.Size) && w.fs.MayBeMapped(ino) {
		defer w.s.known(ino) // expires the cached attributes
	}
	if _, ok := w.firstReply(); ok {
		a, err := w.fs.Attr(ino)
		return w.attr(&a, err, out)
	}
	a, err := w.fs.SetAttr(&w.caller, ino, setAttr(in))
	return w.attr(&a, err, out)
}

func setAttr(in *fuse.SetAttrIn) cachefs.SetAttr {
	has := func(f uint32) bool { return in.Valid&f != 0 }
	s := cachefs.SetAttr{
		AtimeNow: has(fuse.FATTR_ATIME_NOW),
		// A truncate updates mtime even if the size is unchanged, and the kernel leaves that to the
		// file system.
		MtimeNow: has(fuse.FATTR_MTIME_NOW) || has(fuse.FATTR_SIZE) && !has(fuse.FATTR_MTIME),
		// Changing the owner always clears the set-ID bits, unless the same call also sets the mode.
		KillSuidGid: has(attrKillSuidgid) || has(fuse.FATTR_UID|fuse.FATTR_GID) && !has(fuse.FATTR_MODE),
		BeforeWrite: in.Valid&^(fuse.FATTR_FH|fuse.FATTR_LOCKOWNER) == 0,
	}
	if has(fuse.FATTR_MODE) {
		s.Mode = &in.Mode
	}
	if has(fuse.FATTR_UID) {
		s.UID = &in.Owner.Uid
	}
	if has(fuse.FATTR_GID) {
		s.GID = &in.Owner.Gid
	}
	if has(fuse.FATTR_SIZE) {
		s.Size = &in.Size
	}
	if has(fuse.FATTR_ATIME) {
		s.Atime = &meta.Time{Sec: int64(in.Atime), Nsec: in.Atimensec}
	}
	if has(fuse.FATTR_MTIME) {
		s.Mtime = &meta.Time{Sec: int64(in.Mtime), Nsec: in.Mtimensec}
	}
	if has(fuse.FATTR_CTIME) {
		s.Ctime = &meta.Time{Sec: int64(in.Ctime), Nsec: in.Ctimensec}
	}
	return s
}

// Open returns ENOSYS, after which the kernel stops sending OPEN (NO_OPEN_SUPPORT) and keeps its
// page cache across opens. File handles carry no state. With directWrites, replyOpen replaces it.
func (w *worker) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

// Flush returns ENOSYS, after which the kernel stops sending FLUSH. There is nothing to flush,
// because writes are already in the journal, unless they are pipelined.
func (w *worker) Flush(_ <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	if !w.s.cfg.PipelineWrites || w.s.cfg.disk() != nil {
		return fuse.ENOSYS
	}
	return w.status(w.s.closeFile(meta.Ino(in.NodeId)))
}

func (w *worker) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	w.caller.IO.SetRange(int64(in.Offset), int(in.Size))
	if (w.s.asyncDirect() || w.s.directWrites()) && in.ReadFlags&fuse.READ_LOCKOWNER == 0 {
		w.s.bufferedReads.add(pages{node: in.NodeId, from: in.Offset, to: in.Offset + uint64(in.Size)})
	}
	n, err := w.fs.Read(&w.caller, meta.Ino(in.NodeId), in.Offset, buf)
	if err != nil {
		return nil, w.status(err)
	}
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

func (w *worker) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	w.caller.IO.SetRange(int64(in.Offset), len(data))
	if in.WriteFlags&writeCache != 0 {
		w.s.writingBack.RLock()
		defer w.s.writingBack.RUnlock()
		w.s.uncached.applyTo(in.NodeId, in.Offset, data)
	}
	direct := in.WriteFlags&fuse.WRITE_LOCKOWNER != 0
	if direct && w.s.directWrites() {
		if err := w.removeCapabilities(in.NodeId); err != nil {
			return 0, w.status(err)
		}
	}
	if w.noteWrite(in) {
		defer w.s.known(meta.Ino(in.NodeId)) // invalidates the attributes, which also covers demote
	} else {
		defer w.demote(in.NodeId)
	}
	if direct && w.s.directWrites() && in.Flags&syscall.O_DIRECT == 0 {
		n, err := w.writeUncached(in, data)
		return uint32(n), w.status(err)
	}
	defer w.dropStalePages()
	n, err := w.write(in, data)
	buffered := !direct && in.WriteFlags&writeCache == 0
	if n < len(data) && buffered && !w.misses.Pending() {
		w.dropUnwritten(in, n)
	}
	return uint32(n), w.status(err)
}

func (w *worker) write(in *fuse.WriteIn, data []byte) (int, error) {
	if b, ok := w.firstReply(); ok {
		return cachefs.AnswerSize(b, len(data)), nil
	}
	return w.executeWrite(in, data)
}

func (w *worker) executeWrite(in *fuse.WriteIn, data []byte) (int, error) {
	ino := meta.Ino(in.NodeId)
	w.caller.Stored = in.WriteFlags&writeCache != 0
	if !w.caller.Stored && w.fs.WasMapped(ino) {
		w.noteGrowth(in.NodeId, in.Offset+uint64(len(data)))
	}
	if started, err := w.pipeline(in, ino, data); started {
		return len(data), err
	}
	return w.fs.Write(&w.caller, ino, in.Offset, data, in.WriteFlags&writeKillSuidgid != 0)
}

// demote invalidates the kernel's cached attributes of a file after a change that cleared its
// set-ID bits, before the reply is sent. Otherwise, the kernel would keep the old mode and run the
// modified binary with its owner's privileges (Linux 6.18). Resent requests are included, because
// the previous process may have died before this step.
func (w *worker) demote(node uint64) {
	if w.caller.Demoted || w.resent {
		_ = w.s.known(meta.Ino(node)) // called for its side effect of invalidating the attributes
	}
}

func (w *worker) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	w.caller.IO.SetRange(int64(in.Offset), int(in.Length))
	defer w.demote(in.NodeId)
	if in.Mode&cachefs.FallocKeepSize == 0 {
		w.noteGrowth(in.NodeId, in.Offset+in.Length)
	}
	if partial := w.s.partialPages(in); len(partial) > 0 {
		return w.zeroPartialPages(in, partial)
	}
	return w.once(func() error {
		return w.fs.Fallocate(&w.caller, meta.Ino(in.NodeId), in.Mode, in.Offset, in.Length)
	})
}

func (w *worker) CopyFileRange(_ <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	w.caller.IO.SetRange(int64(in.OffIn), int(in.Len))
	asked := int(min(in.Len, math.MaxInt32))
	defer w.demote(in.NodeIdOut)
	w.noteGrowth(in.NodeIdOut, in.OffOut+uint64(asked))
	w.caller.PageSize = w.s.pageSize()
	if b, ok := w.firstReply(); ok {
		return uint32(cachefs.AnswerSize(b, asked)), fuse.OK
	}
	n, err := w.fs.CopyRange(&w.caller, meta.Ino(in.NodeId), in.OffIn, meta.Ino(in.NodeIdOut), in.OffOut, uint64(asked))
	return uint32(n), w.status(err)
}

func (w *worker) Lseek(_ <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	off, err := w.fs.Seek(meta.Ino(in.NodeId), in.Offset, in.Whence)
	out.Offset = off
	return w.status(err)
}

func (w *worker) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	usage, err := w.fs.Usage()
	*out = statfsOut(usage)
	return w.status(err)
}

func statfsOut(s cachefs.Statfs) fuse.StatfsOut {
	free := (s.Size - min(s.Used, s.Size)) / record.BlockSize
	return fuse.StatfsOut{Blocks: s.Size / record.BlockSize, Bfree: free, Bavail: s.Avail / record.BlockSize, Files: s.Inodes, Ffree: s.Inodes - min(s.Files, s.Inodes),
		Bsize: record.BlockSize, Frsize: record.BlockSize, NameLen: cachefs.MaxName}
}

func (w *worker) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dst []byte) (uint32, fuse.Status) {
	b, err := w.fs.GetXattr(meta.Ino(h.NodeId), name)
	return w.xattr(b, err, dst)
}

func (w *worker) xattr(b []byte, err error, dst []byte) (uint32, fuse.Status) {
	if err != nil {
		return 0, w.status(err)
	}
	if len(dst) < len(b) {
		return uint32(len(b)), fuse.ERANGE
	}
	return uint32(copy(dst, b)), fuse.OK
}

func (w *worker) ListXAttr(_ <-chan struct{}, h *fuse.InHeader, dst []byte) (uint32, fuse.Status) {
	names, err := w.fs.ListXattr(meta.Ino(h.NodeId))
	return w.xattr(xattrList(h, names), err, dst)
}

func xattrList(h *fuse.InHeader, names []string) (b []byte) {
	for _, n := range readableNames(h, names) {
		b = append(append(b, n...), 0)
	}
	return b
}

func (w *worker) SetXAttr(_ <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	if name == telemetry.TraceparentXattr { // not a change to the volume; never logged or replicated
		w.caller.IO.LeaveTrace()
		return w.status(w.s.cfg.Trace.SetTraceparent(in.Pid, in.NodeId, string(data)))
	}
	if w.refusedACL(name) {
		return fuse.Status(syscall.EOPNOTSUPP)
	}
	if name == xattrCapability {
		defer w.s.uncached.capabilitySlot(in.NodeId).Store(0)
	}
	return w.once(func() error { return w.fs.SetXattr(&w.caller, meta.Ino(in.NodeId), name, data, w.xattrFlags(in)) })
}

func (w *worker) xattrFlags(in *fuse.SetXAttrIn) uint32 {
	if w.s.flags&fuse.CAP_SETXATTR_EXT != 0 && in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0 {
		return in.Flags | cachefs.XattrKillSgid
	}
	return in.Flags
}

func (w *worker) RemoveXAttr(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if w.refusedACL(name) {
		return fuse.Status(syscall.EOPNOTSUPP)
	}
	return w.once(func() error { return w.fs.RemoveXattr(&w.caller, meta.Ino(h.NodeId), name) })
}

// refusedACL reports whether name is an ACL attribute on a connection that was negotiated without
// ACL support. Such an ACL must be rejected, because the kernel would not enforce it.
func (w *worker) refusedACL(name string) bool {
	return (name == meta.XattrAccessACL || name == meta.XattrDefaultACL) && w.s.flags&fuse.CAP_POSIX_ACL == 0
}
