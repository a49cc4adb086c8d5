package session

import (
	"encoding/binary"
	"errors"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Snapshots is the file system below .snapshots. Its node IDs have bit 63 set, and it does not need
// FORGET requests.
type Snapshots interface {
	fuse.RawFileSystem
	// Entry fills in the entry of the .snapshots directory without blocking. It returns false if
	// the directory does not exist.
	Entry(*fuse.EntryOut) bool
}

// snapshotsName can be looked up in the root directory but is not listed there. A real file with
// this name takes precedence.
const snapshotsName = ".snapshots"

// snapshotsNode is the node ID of the directory itself.
const snapshotsNode = 1 << 63

const (
	opForget  = 2
	opRename  = 12
	opLink    = 13
	opRename2 = 45
)

// lookupSnapshots handles the lookup of .snapshots after the volume has reported that the name does
// not exist. It returns false for any other name. The kernel does not cache the reply.
func (w *worker) lookupSnapshots(dir uint64, name string, out *fuse.EntryOut) bool {
	if name != snapshotsName || dir != fuse.FUSE_ROOT_ID || w.s.cfg.Snapshots == nil {
		return false
	}
	if !w.s.cfg.Snapshots.Entry(out) || !w.snapshotsAttr(&out.Attr).Ok() {
		*out = fuse.EntryOut{}
	}
	return true
}

// snapshotsAttr returns the attributes of .snapshots. Everyone can list it, and whoever may write to the volume's
// root may write to it too, which the kernel checks before replaceSnapshots.
func (w *worker) snapshotsAttr(out *fuse.Attr) fuse.Status {
	var entry fuse.EntryOut
	if w.s.cfg.Snapshots == nil || !w.s.cfg.Snapshots.Entry(&entry) {
		return fuse.Status(syscall.ESTALE)
	}
	root, err := w.fs.Attr(meta.Root)
	*out = entry.Attr
	out.Mode, out.Owner = out.Mode|root.Mode&0o222, fuse.Owner{Uid: root.UID, Gid: root.GID}
	return w.status(err)
}

// fillsDirectory reports whether a copy of a tree sends this opcode for a directory that it finds at its target.
// They are setattr, symlink, mknod, mkdir, setxattr and create.
func fillsDirectory(opcode uint32) bool {
	const all = 1<<4 | 1<<6 | 1<<8 | 1<<9 | 1<<21 | 1<<35
	return opcode < 64 && uint64(all)>>opcode&1 != 0
}

// replaceSnapshots creates a real .snapshots, because an application has found the built-in one, and changes it
// like its own. After ESTALE, the kernel looks up the path again and repeats the call.
func (w *worker) replaceSnapshots() fuse.Status {
	root, err := w.fs.Attr(meta.Root)
	if err != nil {
		return w.status(err)
	}
	creator := &cachefs.Caller{UID: w.caller.UID, GID: w.caller.GID}
	if creator.UID == cachefs.Unknown {
		creator.UID, creator.GID = root.UID, root.GID
	}
	if err = w.fs.Admit(); err != nil {
		return w.status(err)
	}
	a, err := w.fs.Create(creator, meta.Root, snapshotsName, cachefs.Node{Mode: syscall.S_IFDIR | root.Mode&0o777})
	if err == nil {
		w.fs.Forget(a.Ino, 1)                                                       // the kernel gets no reference
		_ = w.s.notify(notifyInval, invalidation(wholeFile(meta.Root))[outHeader:]) // drops the cached listing
		w.s.cfg.Logger.Warn("an application has created its own .snapshots, which hides the snapshots until it is renamed or removed",
			"volume", w.s.cfg.Volume)
	} else if !errors.Is(err, syscall.EEXIST) {
		return w.status(err)
	}
	return fuse.Status(syscall.ESTALE)
}

// targetsSnapshots reports whether a request refers to a node below .snapshots.
func targetsSnapshots(in []byte) bool {
	le, body := binary.LittleEndian, in[inHeaderSize:]
	nodes := le.Uint64(in[16:])
	switch op := opcode(in); {
	case op == opForget || nodes == snapshotsNode && (op == opGetattr || op == opStatx || fillsDirectory(op)):
		return false
	case (op == opRename || op == opRename2 || op == opLink) && len(body) >= 8:
		nodes |= le.Uint64(body)
	case (op == opCopyFileRange || op == opCopyFileRange64) && len(body) >= 24:
		nodes |= le.Uint64(body[16:])
	}
	return nodes>>63 != 0
}

// snapshotReads is the maximum number of concurrent reads below .snapshots. Each uses a few MiB of
// memory.
const snapshotReads = 8

// toSnapshots serves a request for .snapshots outside the worker pool, because the request may wait
// for the bucket and must not delay requests for the volume.
func (w *worker) toSnapshots() (err error) {
	s := w.s
	later := &worker{s: s, fs: s.fileSystem(nil), size: w.size, aside: true, late: true, out: make([]byte, smallReply),
		server: fuse.NewProtocolServer(s.cfg.Snapshots, &s.opts)}
	later.bufMu.Lock()
	later.server.HandleRequest([][]byte{s.init}, [][]byte{later.out}) // replay INIT, as newWorker does
	if later.in, err = s.requests.setAside(w.in.b[:w.size]); err != nil {
		return err
	}
	s.requests.complete(&w.in) // the copy now represents the request
	go func() {
		if opcode(later.in.b) == opRead {
			s.snapshotReads <- struct{}{}
			defer func() { <-s.snapshotReads }()
		}
		later.out = make([]byte, smallReply+replyBytes(later.in.b))
		later.serveOne(nil)
	}()
	return nil
}

// replyBytes returns the maximum payload size of the reply to a request.
func replyBytes(in []byte) int {
	const opGetxattr, opListxattr, opReaddir, opReaddirplus, pathMax = 22, 23, 28, 44, 4096
	switch op, body := opcode(in), in[inHeaderSize:]; {
	case (op == opRead || op == opReaddir || op == opReaddirplus) && len(body) >= 20: // fh, offset, size
		return int(binary.LittleEndian.Uint32(body[16:]))
	case (op == opGetxattr || op == opListxattr) && len(body) >= 4:
		return int(binary.LittleEndian.Uint32(body))
	}
	return pathMax
}
