package session

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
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
	if !w.s.cfg.Snapshots.Entry(out) {
		*out = fuse.EntryOut{}
	}
	return true
}

// targetsSnapshots reports whether a request refers to a node below .snapshots.
func targetsSnapshots(in []byte) bool {
	le, body := binary.LittleEndian, in[inHeaderSize:]
	nodes := le.Uint64(in[16:])
	switch op := opcode(in); {
	case op == opForget:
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
