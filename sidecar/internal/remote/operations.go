package remote

import (
	"cmp"
	"errors"
	"math"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
	"github.com/remora-storage/remora/telemetry"
)

var operations = [numOps]operation{
	opAttach:      {telemetry.OpInit, readsNames, (*call).attach, nil},
	OpLookup:      {telemetry.OpLookup, readsNames, (*call).lookup, nil},
	OpGetAttr:     {telemetry.OpGetattr, readsContent, (*call).getAttr, nil},
	OpSetAttr:     {telemetry.OpSetattr, changes, (*call).setAttr, (*call).recallAttr},
	OpReadlink:    {telemetry.OpReadlink, readsContent, (*call).readlink, nil},
	OpCreate:      {telemetry.OpCreate, changes, (*call).create, (*call).recallCreated},
	OpTmpfile:     {telemetry.OpTmpfile, changes, (*call).create, (*call).recallCreated},
	OpLink:        {telemetry.OpLink, changes, (*call).link, (*call).recallEntry},
	OpUnlink:      {telemetry.OpUnlink, changes, (*call).unlink, nil},
	OpRmdir:       {telemetry.OpRmdir, changes, (*call).rmdir, nil},
	OpRename:      {telemetry.OpRename, changes, (*call).rename, nil},
	OpReadDir:     {telemetry.OpReaddir, readsNames, (*call).readDir, nil},
	OpRead:        {telemetry.OpRead, readsContent, (*call).read, nil},
	OpWrite:       {telemetry.OpWrite, changes, (*call).write, (*call).recallSize},
	OpFallocate:   {telemetry.OpFallocate, changes, (*call).fallocate, nil},
	OpCopyRange:   {telemetry.OpCopyFileRange, changes, (*call).copyRange, (*call).recallCopied},
	OpSeek:        {telemetry.OpLseek, readsContent, (*call).seek, nil},
	OpStatfs:      {telemetry.OpStatfs, readsContent, (*call).statfs, nil},
	OpGetXattr:    {telemetry.OpGetxattr, readsContent, (*call).getXattr, nil},
	OpListXattr:   {telemetry.OpListxattr, readsContent, (*call).listXattr, nil},
	OpSetXattr:    {telemetry.OpSetxattr, changes, (*call).setXattr, (*call).recallAttr},
	OpRemoveXattr: {telemetry.OpRemovexattr, changes, (*call).removeXattr, (*call).recallAttr},
	OpTestLock:    {telemetry.OpGetlk, readsNames, (*call).testLock, nil},
	OpSetLock:     {telemetry.OpSetlk, changesLocks, (*call).setLock, (*call).recallLock},
	OpWaitLock:    {telemetry.OpSetlk, changesLocks, (*call).setLock, (*call).recallLock},
	OpFlush:       {telemetry.OpFlush, changesLocks, (*call).flush, (*call).recallFlush},
	OpRelease:     {telemetry.OpRelease, changesLocks, (*call).releaseHandle, nil},

	opMapped:        {telemetry.OpGetattr, readsContent, (*call).mapped, nil},
	opCompareCached: {telemetry.OpGetattr, readsContent, (*call).compareCached, nil},
	opUnseen:        {telemetry.OpLseek, readsContent, (*call).unseen, nil},
	opSetDiskType:   {telemetry.OpSetxattr, changes, (*call).setDiskType, nil},
}

// attach takes the FUSE session in Offset, and returns the files on which the client holds locks.
func (k *call) attach() error {
	s := k.c.s
	s.attaching.Lock()
	cl, sole, err := s.attach(k.c.pod, k.Offset, k.Flags&attachNew != 0)
	var holder *grants.Holder
	if err == nil && s.cfg.mayCache() {
		holder = s.grants.Attach(cl)
	}
	s.attaching.Unlock()
	if err == nil && sole && k.Flags&attachFSGroup != 0 && s.cfg.ApplyFSGroup != nil {
		err = s.cfg.ApplyFSGroup(k.ctx, fsgroup.Rule{GID: k.GID, Policy: fsgroup.Policy(k.Name)})
	}
	if err != nil {
		return err
	}
	if k.c.client.Store(cl); holder != nil && k.Flags&attachCaching != 0 {
		k.c.holder.Store(holder)
		k.reply.Value = k.c.token
	}
	k.reply.Data = appendNumbers(nil, k.fs.LockedFiles(cl))
	return nil
}

func (k *call) returnAttr(a cachefs.Attr, err error) error {
	k.reply.Ino, k.reply.Inode, k.reply.Mapped = a.Ino, a.Inode, a.Mapped
	return err
}

// returnEntry runs an operation that tells the client about an inode.
func (k *call) returnEntry(run func() (cachefs.Attr, error)) error {
	return k.c.s.orphans.introduce(k.caller.Client, func() (meta.Ino, error) {
		err := k.returnAttr(run())
		return k.reply.Ino, err
	})
}

func (k *call) lookup() error {
	return k.returnEntry(func() (cachefs.Attr, error) { return k.fs.Lookup(k.Ino, k.Name) })
}

func (k *call) getAttr() error { return k.returnAttr(k.fs.Attr(k.Ino)) }

func (k *call) recallAttr([]byte) error { return k.getAttr() }

func (k *call) setAttr() error {
	s, err := decodeSetAttr(k.Data)
	if err != nil {
		return syscall.EINVAL
	}
	change := func() error { return k.returnAttr(k.fs.SetAttr(&k.caller, k.Ino, s)) }
	if s.Size == nil {
		return change()
	}
	return k.changeContent(k.Ino, change)
}

func (k *call) readlink() (err error) {
	k.reply.Data, err = k.fs.Readlink(k.Ino)
	return err
}

func (k *call) create() error {
	n := cachefs.Node{Mode: k.Mode, Umask: k.Umask, Rdev: k.Rdev, Target: string(k.Data)}
	isLink := n.Mode&syscall.S_IFMT == syscall.S_IFLNK
	switch {
	case len(n.Target) > cachefs.MaxSymlink:
		return syscall.ENAMETOOLONG
	case !validType(n.Mode) || isLink != (n.Target != "") || (k.Name == "") != (k.Op == OpTmpfile) ||
		k.Op == OpTmpfile && n.Mode&syscall.S_IFMT != syscall.S_IFREG:
		return syscall.EINVAL
	case k.Op == OpTmpfile:
		return k.openCreated(k.returnEntry(func() (cachefs.Attr, error) { return k.fs.Tmpfile(&k.caller, k.Ino, n) }))
	}
	return k.openCreated(k.returnEntry(func() (cachefs.Attr, error) { return k.createOrOpen(n) }))
}

// openCreated applies CreateMappable, unless the creation has failed.
func (k *call) openCreated(failure error) error {
	if failure != nil || k.Flags&CreateMappable == 0 {
		return failure
	} else if k.addUse(k.reply.Ino, cachefs.UseMappable) != nil { // the file exists, so the open must not fail
		k.reply.Value = NotMappable
	}
	return nil
}

func (k *call) recallCreated(saved []byte) error { return k.openCreated(k.recallEntry(saved)) }

func (k *call) createOrOpen(n cachefs.Node) (cachefs.Attr, error) {
	access := cachefs.Access{Read: k.Flags&CreateOrRead != 0, Write: k.Flags&CreateOrWrite != 0, Truncate: k.Flags&CreateOrTruncate != 0}
	for {
		a, err := k.fs.Create(&k.caller, k.Ino, k.Name, n)
		if !errors.Is(err, syscall.EEXIST) || access == (cachefs.Access{}) {
			return a, err
		}
		if a, err = k.openExisting(access); !errors.Is(err, syscall.ENOENT) {
			return a, err
		}
	}
}

// openExisting leaves the truncation of a file that has uses to the kernel's next attempt.
func (k *call) openExisting(access cachefs.Access) (cachefs.Attr, error) {
	if access.Truncate {
		found, err := k.fs.Lookup(k.Ino, k.Name)
		if err != nil {
			return found, err
		} else if found.Size > 0 && len(k.usesOf(found.Ino).all) > 0 {
			return found, syscall.EEXIST
		}
		defer k.c.s.changes.add(found.Ino, k.caller.Client)
	}
	return k.fs.OpenExisting(&k.caller, k.Ino, k.Name, access)
}

func validType(mode uint32) bool {
	switch mode &^ 0o7777 {
	case syscall.S_IFREG, syscall.S_IFDIR, syscall.S_IFLNK, syscall.S_IFIFO, syscall.S_IFSOCK, syscall.S_IFCHR, syscall.S_IFBLK:
		return true
	}
	return false
}

// recallEntry describes the inode that the first attempt created or linked. If other clients have
// removed it since, the request has still succeeded.
func (k *call) recallEntry(saved []byte) error {
	ino, ok := cachefs.AnswerIno(saved)
	if !ok {
		return syscall.EIO
	}
	err := k.returnEntry(func() (cachefs.Attr, error) { return k.fs.Attr(ino) })
	if errors.Is(err, syscall.ESTALE) && k.Op != OpLink {
		return k.returnAttr(cachefs.Attr{Ino: ino, Mode: k.Mode, UID: k.UID, GID: k.GID}, nil)
	}
	return err
}

func (k *call) link() error {
	if k.Name == "" {
		return syscall.EINVAL
	}
	return k.returnAttr(k.fs.Link(&k.caller, k.Ino, k.ToIno, k.Name))
}

func (k *call) unlink() error { return k.fs.Unlink(&k.caller, k.Ino, k.Name) }

func (k *call) rmdir() error { return k.fs.Rmdir(&k.caller, k.Ino, k.Name) }

func (k *call) rename() error {
	if k.ToName == "" {
		return syscall.EINVAL
	}
	return k.fs.Rename(&k.caller, k.Ino, k.Name, k.ToIno, k.ToName, k.Flags)
}

// readDir returns the entries after the cookie in Offset that fit into a FUSE reply of Length bytes.
func (k *call) readDir() error {
	const entryOutSize = 128
	r, left := &k.reply, int(min(k.Length, minCost))
	r.Value, r.End = k.fs.NextCookie(), true
	add := func(e meta.CookieEntry) bool {
		if left -= direntSize(len(e.Name)); left < 0 || len(k.listed) == maxGrantedPage {
			r.End = false
			return false
		} else if k.granting && e.Name != "." && e.Name != ".." {
			k.listed = append(k.listed, e.Ino)
		}
		r.Data = appendEntry(r.Data, e)
		return true
	}
	if k.Flags&readDirAttrs == 0 {
		return k.fs.ReadDir(k.Ino, k.Offset, add)
	} else if !k.c.s.cfg.Sole { // orphans would not know that the client has these inodes
		return syscall.EINVAL
	}
	return k.fs.ReadDirAttr(k.Ino, k.Offset, func(e meta.CookieEntry, a *cachefs.Attr) bool {
		if left -= entryOutSize; !add(e) {
			return false
		}
		r.Data = encode(r.Data, cmp.Or(a, &cachefs.Attr{}))
		return true
	})
}

func (k *call) read() error {
	k.caller.IO.SetRange(int64(k.Offset), int(min(k.Length, MaxData)))
	k.c.s.changes.addRead(k.Ino, k.caller.Client, k.c.s.now())
	k.buffer.Release()
	k.reply.Data, k.buffer = sharedbuf.Get(int(min(k.Length, MaxData)))
	n, err := k.fs.Read(&k.caller, k.Ino, k.Offset, k.reply.Data)
	k.reply.Data = k.reply.Data[:n]
	return err
}

func (k *call) write() error {
	k.caller.IO.SetRange(int64(k.Offset), len(k.Data))
	k.caller.Stored, k.caller.Append = k.Flags&WriteStored != 0, k.Flags&WriteAppend != 0
	if k.caller.Whole = k.Flags&writeWhole != 0; k.onDisk() {
		k.reply.Value = uint64(len(k.Data))
		if k.Flags&WriteReportSpace != 0 && !k.c.s.limited() {
			k.reply.Limit = math.MaxInt64 // a disk never outgrows its volume
		}
		return k.c.s.cfg.Device.WriteFor(&k.caller, k.Offset, k.Data)
	}
	err := k.changeContent(k.Ino, func() error {
		n, err := k.fs.Write(&k.caller, k.Ino, k.Offset, k.Data, k.Flags&WriteKillSetID != 0)
		k.reply.Value = uint64(n)
		return err
	})
	if !k.caller.Misses.Pending() {
		err = cmp.Or(err, k.endAppend())
	}
	if s := k.c.s; k.Flags&WriteReportSpace != 0 && !s.cfg.SyncWrites && !s.limited() &&
		!s.changes.followed(k.Ino, k.caller.Client, s.now()) {
		k.reply.Limit = k.fs.Statfs().Avail / uint64(max(len(k.fs.Clients()), 1))
	}
	return err
}

func (k *call) recallSize(saved []byte) error {
	k.reply.Value = uint64(cachefs.AnswerSize(saved, len(k.Data)))
	return k.endAppend()
}

func (k *call) fallocate() error {
	k.caller.IO.SetRange(int64(k.Offset), int(k.Length))
	if k.onDisk() && k.Mode&(cachefs.FallocPunchHole|cachefs.FallocZeroRange) != 0 {
		return k.c.s.cfg.Device.DiscardFor(&k.caller, k.Offset, k.Length)
	}
	return k.changeContent(k.Ino, func() error { return k.fs.Fallocate(&k.caller, k.Ino, k.Mode, k.Offset, k.Length) })
}

// copyRange takes the page size of the client's kernel in Flags.
func (k *call) copyRange() error {
	k.caller.PageSize = uint64(k.Flags)
	return k.changeContent(k.ToIno, func() error {
		n, err := k.fs.CopyRange(&k.caller, k.Ino, k.Offset, k.ToIno, k.ToOffset, min(k.Length, MaxData))
		k.reply.Value = uint64(n)
		return err
	})
}

func (k *call) recallCopied(saved []byte) error {
	k.reply.Value = uint64(cachefs.AnswerSize(saved, int(min(k.Length, MaxData))))
	return nil
}

func (k *call) seek() (err error) {
	k.reply.Value, err = k.fs.Seek(k.Ino, k.Offset, k.Flags)
	return err
}

func (k *call) statfs() error {
	k.reply.Data = encode(nil, k.fs.Statfs())
	return nil
}

func (k *call) getXattr() (err error) {
	k.reply.Data, err = k.fs.GetXattr(k.Ino, k.Name)
	return err
}

func (k *call) listXattr() error {
	names, err := k.fs.ListXattr(k.Ino)
	k.reply.Data = []byte(strings.Join(names, "\x00"))
	return err
}

func (k *call) setXattr() error {
	if err := k.fs.SetXattr(&k.caller, k.Ino, k.Name, k.Data, k.Flags); err != nil {
		return err
	}
	return k.getAttr()
}

func (k *call) removeXattr() error {
	if err := k.fs.RemoveXattr(&k.caller, k.Ino, k.Name); err != nil {
		return err
	}
	return k.getAttr()
}
