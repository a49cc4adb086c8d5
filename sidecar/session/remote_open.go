package session

import (
	"cmp"
	"encoding/binary"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// FUSE has no request for mmap, so OPEN decides whether a handle can be mapped for writing:
//
//  1. An open for reading and writing asks the owner for cachefs.UseMappable, which one mount has at a time.
//  2. Otherwise the handle is unmappable, and gets FOPEN_DIRECT_IO. The kernel then refuses a shared map with
//     ENODEV, unless the connection has FUSE_DIRECT_IO_ALLOW_MMAP.
//  3. Only a connection with Config.DirectWrites, or one that an earlier release has negotiated, has that flag. There,
//     an unmappable handle can neither load nor write back a page, so the map's first use raises SIGBUS.
//  4. After the owner has refused a writeback, the mappable handles cannot load pages either. The application
//     would otherwise continue with a map from which its stores have vanished.

const (
	// unmappable marks a file handle. The rest is the ID of the request that has opened it, which is even, and
	// which no sidecar of the mount uses again.
	unmappable = 1
	// openExec is FMODE_EXEC in the flags of an OPEN.
	openExec = 0x20
	// runningAfter is how long a file is executed before the owner is told. Short commands thus cost no commit.
	runningAfter = 100 * time.Millisecond
)

// opening is a file that the current request opens.
type opening struct {
	flags uint32 // of open(2)
	out   *fuse.OpenOut
}

func wantsMaps(flags uint32) bool { return flags&syscall.O_ACCMODE == syscall.O_RDWR }

func useRequest(ino meta.Ino, u cachefs.Use, handle uint64) *remote.Request {
	return &remote.Request{Op: remote.OpSetLock, Ino: ino, Lock: u.Lock(handle)}
}

// endUse tells the owner that a use has ended, through all handles if handle is 0.
func (m *remoteMount) endUse(ino meta.Ino, u cachefs.Use, handle uint64) {
	q := useRequest(ino, u, handle)
	q.Lock.Type = cachefs.Unlock
	_, _ = m.client.Do(q) // fails only if the client has ended
}

// finishOpen fills in the handle. mappable matters only if the open wants maps.
func (r remoteWorker) finishOpen(o *opening, ino meta.Ino, mappable bool) {
	s := r.w.s
	*o.out = fuse.OpenOut{Fh: r.w.caller.Unique, OpenFlags: s.openFlags(o.flags) & fuse.FOPEN_DIRECT_IO}
	switch {
	case wantsMaps(o.flags) && mappable:
		s.remote.pages.mayStore(ino)
		s.remote.lostWrites.CompareAndDelete(uint64(ino), syscall.EBUSY) // the overwritten handles are closed
	case wantsMaps(o.flags):
		o.out.Fh, o.out.OpenFlags = o.out.Fh|unmappable, fuse.FOPEN_DIRECT_IO
	case o.flags&syscall.O_ACCMODE == syscall.O_WRONLY && (o.flags&syscall.O_APPEND != 0 || s.directWritesDropPages()):
		// The kernel then does not split appends, also if it gets O_APPEND later.
		o.out.OpenFlags = fuse.FOPEN_DIRECT_IO
	}
}

// directWritesDropPages reports whether the kernel keeps maps coherent with FOPEN_DIRECT_IO. It has done so since
// it offers FUSE_DIRECT_IO_ALLOW_MMAP.
func (s *Session) directWritesDropPages() bool {
	const flags2 = inHeaderSize + 16 // in fuse_init_in
	return len(s.init) >= flags2+4 && uint64(binary.LittleEndian.Uint32(s.init[flags2:]))<<32&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0
}

func (r remoteWorker) createAndOpen(q *remote.Request, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	if wantsMaps(in.Flags) {
		q.Flags, q.Lock.Handle = q.Flags|remote.CreateMappable, r.w.caller.Unique
	}
	return r.entry(q, &opening{in.Flags, &out.OpenOut}, &out.EntryOut)
}

// Open gets the file's attributes, because no lookup precedes the open of a file that is bind-mounted.
func (r remoteWorker) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	ino := meta.Ino(in.NodeId)
	a, mappable, err := r.askToOpen(ino, in.Flags)
	if err != nil {
		return r.w.status(err)
	}
	r.finishOpen(&opening{in.Flags, out}, ino, mappable)
	current, err := r.inodes.open(a, out.Fh)
	if err != nil && mappable {
		r.w.s.remote.endUse(ino, cachefs.UseMappable, out.Fh)
	}
	if err != nil {
		return r.w.status(err)
	}
	if current {
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	}
	if in.Flags&openExec != 0 {
		r.w.s.remote.reportRunning(ino, out.Fh)
	}
	r.w.s.remote.pages.wake()
	return fuse.OK
}

// askToOpen returns the attributes of a file, and whether the owner has made the new handle mappable.
func (r remoteWorker) askToOpen(ino meta.Ino, flags uint32) (_ *cachefs.Attr, mappable bool, _ error) {
	if wantsMaps(flags) {
		r.inodes.awaitReleases(ino)
		reply, err := r.ask(useRequest(ino, cachefs.UseMappable, r.w.caller.Unique))
		if r.w.caller.Changed = reply.Saved; err != nil || reply.Errno == 0 {
			return reply.Attr(), err == nil, err
		}
	}
	reply, err := r.ask(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
	return reply.Attr(), false, cmp.Or(err, reply.Err())
}

// refusesPages reports whether step 3 or 4 applies to a READ that would fill cached pages.
func (r remoteWorker) refusesPages(in *fuse.ReadIn) bool {
	if in.Fh&unmappable != 0 {
		return r.w.s.flags&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0 // otherwise the map is private
	}
	failure, _ := r.w.s.remote.lostWrites.Load(in.NodeId)
	return failure == syscall.EBUSY && wantsMaps(in.Flags)
}

// reportRunning keeps other mounts from changing a file while it is executed through a handle.
func (m *remoteMount) reportRunning(ino meta.Ino, handle uint64) {
	m.running.Store(handle, true)
	time.AfterFunc(runningAfter, func() {
		if _, runs := m.running.Load(handle); !runs {
			return
		}
		_, _ = m.client.Do(useRequest(ino, cachefs.UseRunning, handle)) // without the use, only the protection is missing
		if _, runs := m.running.Load(handle); !runs {                   // the RELEASE may have come first
			m.endUse(ino, cachefs.UseRunning, handle)
		}
	})
}
