package remote

import (
	"context"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// View has the methods of cachefs.FS that serve a mount, and forwards them to the owner. A sole client thus
// runs the code of a local mount, with the same semantics.
type View struct {
	*Mount
	caller *cachefs.Caller
}

// query forwards a call that changes nothing, or that may be executed twice.
func (v View) query(q *Request) (Reply, error) {
	q.UID, q.GID, q.Parent = v.caller.UID, v.caller.GID, v.caller.IO.AsParent()
	reply, err := v.do(q)
	if v.caller.IO.Delayed(telemetry.StageRemote); err != nil {
		return Reply{}, err
	}
	return reply, reply.Err()
}

// change forwards a call that takes effect once.
func (v View) change(c *cachefs.Caller, q *Request) (Reply, error) {
	q.Unique = c.Unique
	reply, err := v.query(q)
	c.Changed, c.Demoted = reply.Saved, reply.Demoted
	return reply, err
}

func request(op Op, ino meta.Ino, name string) *Request {
	return &Request{Op: op, Ino: ino, Name: name}
}

func attrOf(reply Reply, err error) (cachefs.Attr, error) { return *reply.Attr(), err }

func dataOf(reply Reply, err error) ([]byte, error) { return reply.Data, err }

func errorOf(_ Reply, err error) error { return err }

// Admit returns nil, because the owner delays each change itself.
func (View) Admit() error { return nil }

// Throttle does nothing; see Admit.
func (View) Throttle(*telemetry.IO) {}

// Sync returns nil, because each change was durable before its reply.
func (View) Sync(context.Context, *cachefs.Caller) error { return nil }

// Fetch does nothing, because no call returns cachefs.ErrFetchNeeded.
func (View) Fetch(context.Context, *cachefs.Caller) {}

// FirstAnswer finds nothing, because the owner recognizes a request that was resent.
func (View) FirstAnswer(uint64) ([]byte, bool) { return nil, false }

// AddKernelRef does nothing, because the kernel is asked instead.
func (View) AddKernelRef(meta.Ino) {}

func (v View) Attr(ino meta.Ino) (cachefs.Attr, error) {
	return attrOf(v.query(request(OpGetAttr, ino, "")))
}

func (v View) SetAttr(c *cachefs.Caller, ino meta.Ino, s cachefs.SetAttr) (cachefs.Attr, error) {
	return attrOf(v.change(c, &Request{Op: OpSetAttr, Ino: ino, Data: EncodeSetAttr(s)}))
}

func (v View) Lookup(parent meta.Ino, name string) (cachefs.Attr, error) {
	return attrOf(v.query(request(OpLookup, parent, name)))
}

func (v View) Subdirectory(parent meta.Ino, name string) (meta.Ino, bool) {
	a, err := v.Lookup(parent, name)
	return a.Ino, err == nil && a.Mode&syscall.S_IFMT == syscall.S_IFDIR
}

func (v View) Readlink(ino meta.Ino) ([]byte, error) {
	return dataOf(v.query(request(OpReadlink, ino, "")))
}

// Creation returns a request for OpCreate or OpTmpfile.
func Creation(op Op, parent meta.Ino, name string, n cachefs.Node) *Request {
	q := request(op, parent, name)
	q.Mode, q.Umask, q.Rdev, q.Data = n.Mode, n.Umask, n.Rdev, []byte(n.Target)
	return q
}

func (v View) Create(c *cachefs.Caller, parent meta.Ino, name string, n cachefs.Node) (cachefs.Attr, error) {
	return attrOf(v.change(c, Creation(OpCreate, parent, name, n)))
}

func (v View) Tmpfile(c *cachefs.Caller, parent meta.Ino, n cachefs.Node) (cachefs.Attr, error) {
	v.creating.RLock()
	defer v.creating.RUnlock()
	a, err := attrOf(v.change(c, Creation(OpTmpfile, parent, "", n)))
	if err == nil {
		v.mark(v.unnamed, a.Ino)
	}
	return a, err
}

func (v View) Link(c *cachefs.Caller, ino, parent meta.Ino, name string) (cachefs.Attr, error) {
	return attrOf(v.change(c, &Request{Op: OpLink, Ino: ino, ToIno: parent, Name: name}))
}

func (v View) Unlink(c *cachefs.Caller, parent meta.Ino, name string) error {
	return errorOf(v.change(c, request(OpUnlink, parent, name)))
}

func (v View) Rmdir(c *cachefs.Caller, parent meta.Ino, name string) error {
	return errorOf(v.change(c, request(OpRmdir, parent, name)))
}

func (v View) Rename(c *cachefs.Caller, parent meta.Ino, name string, to meta.Ino, toName string, flags uint32) error {
	return errorOf(v.change(c, &Request{Op: OpRename, Ino: parent, ToIno: to, Flags: flags, Name: name, ToName: toName}))
}

// NextCookie returns the highest cookie if the Client is closed, which makes the listing fail anyway.
func (v View) NextCookie() uint64 {
	reply, err := v.query(request(OpReadDir, meta.Root, ""))
	if err != nil {
		return 1<<64 - 1
	}
	return reply.Value
}

func (v View) ReadDir(ino meta.Ino, after uint64, visit func(meta.CookieEntry) bool) error {
	return v.list(ino, after, 0, func(e meta.CookieEntry, _ *cachefs.Attr) bool { return visit(e) })
}

func (v View) ReadDirAttr(ino meta.Ino, after uint64, visit func(meta.CookieEntry, *cachefs.Attr) bool) error {
	return v.list(ino, after, readDirAttrs, visit)
}

// list asks for a little more than a page of entries first, which is all that most kernels want.
func (v View) list(ino meta.Ino, after uint64, flags uint32, visit func(meta.CookieEntry, *cachefs.Attr) bool) error {
	for length := uint64(5 << 10); ; length = minCost {
		reply, err := v.query(&Request{Op: OpReadDir, Ino: ino, Offset: after, Length: length, Flags: flags})
		if err != nil {
			return err
		}
		for d := (&decoder{b: reply.Data}); len(d.b) > 0; {
			e, a := d.entry(), &cachefs.Attr{}
			if flags&readDirAttrs != 0 {
				decode(d, a)
			}
			if after = e.Cookie; a.Ino == 0 {
				a = nil
			}
			if d.err != nil || !visit(e, a) {
				return d.err
			}
		}
		if reply.End {
			return nil
		}
	}
}

func (v View) Read(_ *cachefs.Caller, ino meta.Ino, off uint64, dst []byte) (int, error) {
	reply, err := v.query(&Request{Op: OpRead, Ino: ino, Offset: off, Length: uint64(len(dst)), Into: dst})
	return min(len(reply.Data), len(dst)), err
}

func (v View) Write(c *cachefs.Caller, ino meta.Ino, off uint64, data []byte, killSuidgid bool) (int, error) {
	q := &Request{Op: OpWrite, Ino: ino, Offset: off, Data: data}
	if killSuidgid {
		q.Flags |= WriteKillSetID
	}
	if c.Whole {
		q.Flags |= writeWhole
	}
	if c.Stored {
		q.Flags |= WriteStored
		defer v.BeginWriteback(ino, off, data)()
	}
	reply, err := v.change(c, q)
	if c.Stored && reply.Errno != 0 {
		v.mark(v.lost, ino)
	}
	return int(reply.Value), err
}

// Fallocate executes a resent request again while KeepZero applies, as its caller expects.
func (v View) Fallocate(c *cachefs.Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	q := &Request{Op: OpFallocate, Ino: ino, Mode: mode, Offset: off, Length: n}
	if !v.keepsZero(ino) {
		return errorOf(v.change(c, q))
	}
	reply, err := v.query(q)
	c.Demoted = reply.Demoted
	return err
}

func (v View) CopyRange(c *cachefs.Caller, from meta.Ino, off uint64, to meta.Ino, toOff, n uint64) (int, error) {
	reply, err := v.change(c, &Request{Op: OpCopyRange, Ino: from, Offset: off, ToIno: to, ToOffset: toOff, Length: n,
		Flags: uint32(c.PageSize)})
	return int(reply.Value), err
}

func (v View) Seek(ino meta.Ino, off uint64, whence uint32) (uint64, error) {
	reply, err := v.query(&Request{Op: OpSeek, Ino: ino, Offset: off, Flags: whence})
	return reply.Value, err
}

// Unseen returns an empty range after an error, which the call of Seek then reports.
func (v View) Unseen(ino meta.Ino, off uint64, whence uint32) (from, to uint64) {
	reply, _ := v.query(&Request{Op: opUnseen, Ino: ino, Offset: off, Flags: whence})
	return reply.Value, reply.Limit
}

func (v View) Mapped(ino meta.Ino) (from, to uint64) {
	if !v.WasMapped(ino) {
		return 0, 0
	}
	reply, _ := v.query(request(opMapped, ino, "")) // as in Unseen
	return reply.Value, reply.Limit
}

func (v View) CompareCached(ino meta.Ino, off uint64, cached []byte) {
	_, _ = v.query(&Request{Op: opCompareCached, Ino: ino, Offset: off, Data: cached}) // only affects timestamps
}

// Usage is like cachefs.FS.Statfs, but can fail.
func (v View) Usage() (cachefs.Statfs, error) {
	reply, err := v.query(request(OpStatfs, 0, ""))
	if err != nil {
		return cachefs.Statfs{}, err
	}
	return reply.Statfs()
}

func (v View) GetXattr(ino meta.Ino, name string) ([]byte, error) {
	return dataOf(v.query(request(OpGetXattr, ino, name)))
}

func (v View) ListXattr(ino meta.Ino) ([]string, error) {
	reply, err := v.query(request(OpListXattr, ino, ""))
	return reply.Names(), err
}

func (v View) SetXattr(c *cachefs.Caller, ino meta.Ino, name string, value []byte, flags uint32) error {
	return errorOf(v.change(c, &Request{Op: OpSetXattr, Ino: ino, Flags: flags, Name: name, Data: value}))
}

func (v View) RemoveXattr(c *cachefs.Caller, ino meta.Ino, name string) error {
	return errorOf(v.change(c, request(OpRemoveXattr, ino, name)))
}
