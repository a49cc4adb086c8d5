package session

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Snapshots is the file system below .snapshots. Its node IDs have bit 63, and it needs no FORGET.
type Snapshots interface {
	fuse.RawFileSystem
	// Entry describes that directory, at once; false if it is not there.
	Entry(*fuse.EntryOut) bool
}

// snapshotsName is found in the root, and not listed there. A file of the volume's own comes first.
const snapshotsName = ".snapshots"

const (
	opForget  = 2
	opRename  = 12
	opLink    = 13
	opRename2 = 45
)

// lookupSnapshots answers for a name that the volume has not; false if it is another. The kernel does not keep
// the answer.
func (w *worker) lookupSnapshots(dir uint64, name string, out *fuse.EntryOut) bool {
	if name != snapshotsName || dir != fuse.FUSE_ROOT_ID || w.s.cfg.Snapshots == nil {
		return false
	}
	if !w.s.cfg.Snapshots.Entry(out) {
		*out = fuse.EntryOut{}
	}
	return true
}

// ofSnapshots tells whether a request names a node below .snapshots.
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

// snapshotReads are served at once. Each takes a few MiB.
const snapshotReads = 8

// toSnapshots has the request served beside the crew: it may wait for the bucket, and those of the volume
// must not wait for it.
func (w *worker) toSnapshots() (err error) {
	s := w.s
	later := &worker{s: s, fs: s.fs, size: w.size, aside: true, late: true, out: make([]byte, smallReply),
		server: fuse.NewProtocolServer(s.cfg.Snapshots, &s.opts)}
	later.bufMu.Lock()
	later.server.HandleRequest([][]byte{s.init}, [][]byte{later.out}) // as w has
	if later.in, err = s.requests.setAside(w.in.b[:w.size]); err != nil {
		return err
	}
	s.requests.complete(&w.in) // the copy counts from now on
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

// replyBytes is how much content the answer to a request may have.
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
