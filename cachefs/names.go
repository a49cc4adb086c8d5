package cachefs

import (
	"cmp"
	"encoding/binary"
	"errors"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Lookup finds a name in a directory and counts a kernel reference to the inode. Forget releases
// the reference.
func (fs *FS) Lookup(parent meta.Ino, name string) (Attr, error) {
	if len(name) > MaxName {
		return Attr{}, syscall.ENAMETOOLONG
	}
	fs.preloadName(parent, name)
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	ino := parent
	switch name {
	case ".":
	case "..":
		in, err := fs.view.inode(parent)
		if err != nil {
			return Attr{}, err
		}
		ino = in.Parent
	default:
		d, err := fs.view.dirent(parent, name)
		if err != nil {
			return Attr{}, err
		}
		ino = d.Ino
	}
	in, err := fs.view.inode(ino)
	if err == nil {
		fs.AddKernelRef(ino)
	}
	return fs.attr(ino, in), err
}

// link adds a name to a directory. It updates dir, which the caller must then store with setInode.
func (c *change) link(parent meta.Ino, dir *meta.Inode, name string, ino meta.Ino, mode uint32) {
	c.linkAt(parent, dir, name, ino, mode, c.counters.NextCookie)
	c.counters.NextCookie++
}

// linkAt is like link but uses the given readdir cookie, which must be unused.
func (c *change) linkAt(parent meta.Ino, dir *meta.Inode, name string, ino meta.Ino, mode uint32, cookie uint64) {
	d := meta.Dirent{Ino: ino, Type: uint8(mode >> 12 & 15), Cookie: cookie}
	c.set(meta.DirentKey(parent, name), d.Append(make([]byte, 0, 17)))
	e := meta.CookieEntry{Ino: ino, Type: d.Type, Name: name}
	c.set(meta.CookieKey(parent, d.Cookie), e.AppendValue(make([]byte, 0, 9+len(name))))
	c.names = append(c.names, nameChange{nameID{parent, strings.Clone(name)}, d})
	dir.Size++
	dir.Mtime, dir.Ctime = c.now, c.now
}

// unlink removes a name from a directory.
func (c *change) unlink(parent meta.Ino, dir *meta.Inode, name string, d meta.Dirent) {
	c.delete(meta.DirentKey(parent, name))
	c.delete(meta.CookieKey(parent, d.Cookie))
	c.names = append(c.names, nameChange{id: nameID{parent, strings.Clone(name)}})
	dir.Size--
	dir.Mtime, dir.Ctime = c.now, c.now
}

// admitName rejects a new name if it is too long or the disk is full. The caller must not hold any
// lock.
func (fs *FS) admitName(name string) error {
	if len(name) > MaxName {
		return syscall.ENAMETOOLONG
	}
	return fs.cfg.Log.Room(0)
}

// checkFree returns EEXIST if the directory already contains the name.
func (v *view) checkFree(parent meta.Ino, name string) error {
	_, err := v.dirent(parent, name)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return cmp.Or[error](err, syscall.EEXIST)
}

// Node describes the inode that Create should create.
type Node struct {
	Mode uint32 // file type and permission bits
	// Umask is removed from the permissions unless the directory has a default ACL. It is 0 if the
	// kernel has already applied it.
	Umask  uint32
	Rdev   uint32
	Target string // target of a symlink
}

// Create creates a file, directory, symlink or special file, and counts a kernel reference to it.
// It returns EEXIST if the name exists.
func (fs *FS) Create(caller *Caller, parent meta.Ino, name string, n Node) (Attr, error) {
	if err := fs.admitName(name); err != nil {
		return Attr{}, err
	}
	fs.preloadInode(parent)
	fs.preloadName(parent, name)
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	dir, err := fs.view.directory(parent)
	if err != nil {
		return Attr{}, err
	}
	if err := fs.view.checkFree(parent, name); err != nil {
		return Attr{}, err
	}
	c := fs.begin(caller)
	ino, in, err := c.newInode(parent, &dir, n)
	if err != nil {
		return Attr{}, err
	}
	if n.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		if dir.Nlink >= MaxLinks {
			return Attr{}, syscall.EMLINK
		}
		in.Parent, in.Nlink = parent, 2
		dir.Nlink++
	}
	c.link(parent, &dir, name, ino, in.Mode)
	c.setInode(parent, dir)
	c.setInode(ino, in)
	if err := c.commit(encodeInoResponse(ino)); err != nil {
		return Attr{}, err
	}
	fs.AddKernelRef(ino)
	return fs.attr(ino, in), nil
}

// Tmpfile creates an unnamed file (O_TMPFILE) as if in the directory parent, and counts a kernel
// reference to it. The file is removed when the kernel forgets it, unless Link gives it a name.
func (fs *FS) Tmpfile(caller *Caller, parent meta.Ino, n Node) (Attr, error) {
	if err := fs.cfg.Log.Room(0); err != nil {
		return Attr{}, err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	dir, err := fs.view.directory(parent)
	if err != nil {
		return Attr{}, err
	}
	c := fs.begin(caller)
	ino, in, err := c.newInode(parent, &dir, n)
	if err != nil {
		return Attr{}, err
	}
	if err := c.markUnnamed(ino); err != nil {
		return Attr{}, err
	}
	in.Nlink = 0
	c.set(meta.OrphanKey(ino), []byte{byte(meta.OrphanUnlinked)})
	c.setInode(ino, in)
	if err := c.commit(encodeInoResponse(ino)); err != nil {
		return Attr{}, err
	}
	fs.AddKernelRef(ino)
	return fs.attr(ino, in), nil
}

// newInode creates an inode with a link count of 1. It applies the set-group-ID bit and the default
// ACL of the directory dir.
func (c *change) newInode(parent meta.Ino, dir *meta.Inode, n Node) (meta.Ino, meta.Inode, error) {
	ino, err := c.newIno()
	if err != nil {
		return 0, meta.Inode{}, err
	}
	in := meta.Inode{Mode: n.Mode, UID: c.caller.UID, GID: c.caller.GID, Nlink: 1, Rdev: n.Rdev, Flags: meta.FlagPlain,
		Atime: c.now, Mtime: c.now, Ctime: c.now, Btime: c.now}
	if dir.Mode&syscall.S_ISGID != 0 {
		in.GID = dir.GID
		if in.Mode&syscall.S_IFMT == syscall.S_IFDIR {
			in.Mode |= syscall.S_ISGID
		}
	}
	if err := c.inheritACL(parent, dir, ino, &in, n.Umask); err != nil {
		return 0, meta.Inode{}, err
	}
	if n.Target != "" {
		in.Size = uint64(len(n.Target))
		in.Flags |= meta.FlagInline
		c.set(meta.InlineKey(ino), []byte(n.Target))
		if err := c.use(int64(len(n.Target))); err != nil {
			return 0, meta.Inode{}, err
		}
	}
	return ino, in, nil
}

// encodeInoResponse encodes the saved response of an operation that creates or links an inode.
func encodeInoResponse(ino meta.Ino) []byte {
	return binary.LittleEndian.AppendUint64(nil, uint64(ino))
}

// AnswerIno decodes the inode number from the saved response of Create or Link.
func AnswerIno(b []byte) (meta.Ino, bool) {
	if len(b) != 8 {
		return 0, false
	}
	return meta.Ino(binary.LittleEndian.Uint64(b)), true
}

// Link creates a hard link to a file.
func (fs *FS) Link(caller *Caller, ino, parent meta.Ino, name string) (Attr, error) {
	if err := fs.admitName(name); err != nil {
		return Attr{}, err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	// An unlinked file has a single orphan marker, which is deleted below. Any pending truncation
	// depends on that marker and must finish first.
	if err := fs.claim(ino); err != nil {
		return Attr{}, err
	}
	in, err := fs.view.inode(ino)
	if err != nil {
		return Attr{}, err
	}
	dir, err := fs.view.directory(parent)
	if err != nil {
		return Attr{}, err
	}
	switch {
	case in.Mode&syscall.S_IFMT == syscall.S_IFDIR:
		return Attr{}, syscall.EPERM
	case in.Nlink >= MaxLinks:
		return Attr{}, syscall.EMLINK
	case in.Nlink == 0 && fs.otherKernels(caller) && fs.clients.unnamed[ino] != caller.Client:
		return Attr{}, syscall.ENOENT // another client has unlinked the file, whose removal may have begun
	}
	if err := fs.view.checkFree(parent, name); err != nil {
		return Attr{}, err
	}
	c := fs.begin(caller)
	if in.Nlink == 0 {
		c.delete(meta.OrphanKey(ino))
		c.forgetUnnamed(ino)
	}
	in.Nlink++
	in.Ctime = c.now
	c.link(parent, &dir, name, ino, in.Mode)
	c.setInode(parent, dir)
	c.setInode(ino, in)
	if err := c.commit(encodeInoResponse(ino)); err != nil {
		return Attr{}, err
	}
	fs.AddKernelRef(ino)
	return fs.attr(ino, in), nil
}

// Unlink removes a name that does not refer to a directory.
func (fs *FS) Unlink(caller *Caller, parent meta.Ino, name string) error {
	return fs.remove(caller, parent, name, false)
}

// Rmdir removes an empty directory.
func (fs *FS) Rmdir(caller *Caller, parent meta.Ino, name string) error {
	return fs.remove(caller, parent, name, true)
}

func (fs *FS) remove(caller *Caller, parent meta.Ino, name string, wantDir bool) error {
	if len(name) > MaxName {
		return syscall.ENAMETOOLONG
	}
	fs.preloadInode(parent)
	fs.preloadName(parent, name)
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	dir, err := fs.view.directory(parent)
	if err != nil {
		return err
	}
	d, err := fs.view.dirent(parent, name)
	if err != nil {
		return err
	}
	in, err := fs.view.inode(d.Ino)
	if err != nil {
		return err
	}
	if err := removable(&in, wantDir); err != nil {
		return err
	}
	c := fs.begin(caller)
	c.unlink(parent, &dir, name, d)
	c.dropLink(d.Ino, &in, &dir)
	c.setInode(parent, dir)
	return c.commit(nil)
}

func removable(in *meta.Inode, wantDir bool) error {
	isDir := in.Mode&syscall.S_IFMT == syscall.S_IFDIR
	switch {
	case wantDir && !isDir:
		return syscall.ENOTDIR
	case !wantDir && isDir:
		return syscall.EISDIR
	case isDir && in.Size > 0:
		return syscall.ENOTEMPTY
	}
	return nil
}

// dropLink decrements the link count of an inode whose name was removed from dir. With no links
// left, the inode is an orphan until the kernel forgets it.
func (c *change) dropLink(ino meta.Ino, in *meta.Inode, dir *meta.Inode) {
	in.Ctime = c.now
	if in.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		in.Nlink = 0
		dir.Nlink--
	} else {
		in.Nlink--
	}
	if in.Nlink == 0 {
		c.set(meta.OrphanKey(ino), []byte{byte(meta.OrphanUnlinked)})
	}
	c.setInode(ino, *in)
}

// Subdirectory returns the inode of a name, and whether the name is a directory. Unlike Lookup, it
// counts no kernel reference.
func (fs *FS) Subdirectory(parent meta.Ino, name string) (meta.Ino, bool) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	d, err := fs.view.dirent(parent, name)
	return d.Ino, err == nil && d.Type == syscall.DT_DIR
}
