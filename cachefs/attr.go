package cachefs

import (
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Attr holds an inode's number and attributes.
type Attr struct {
	Ino meta.Ino
	meta.Inode
	// Mapped is set if the file was written through a shared memory mapping. Its times and block
	// count must then not be cached for longer than MappedFor.
	Mapped bool
}

// Attr returns the attributes of an inode, as for stat(2).
func (fs *FS) Attr(ino meta.Ino) (Attr, error) {
	fs.preloadInode(ino)
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.inode(ino)
	return fs.attr(ino, in), err
}

// SetAttr lists the attributes to change. Nil fields are left unchanged. AtimeNow and MtimeNow set
// the respective time to the current time.
type SetAttr struct {
	Mode         *uint32 // permission bits
	UID, GID     *uint32
	Size         *uint64
	Atime, Mtime *meta.Time
	Ctime        *meta.Time
	AtimeNow     bool
	MtimeNow     bool
	// KillSuidGid requests that the set-ID bits be cleared. The kernel sets it for a chown, and for
	// a truncate by a caller without CAP_FSETID.
	KillSuidGid bool
	// BeforeWrite marks a request without attributes. It clears no set-ID bits, but a change of the
	// file's data that directly follows it does.
	BeforeWrite bool
}

// SetAttr changes the attributes of an inode. Shrinking a file frees the data past the new size.
func (fs *FS) SetAttr(caller *Caller, ino meta.Ino, s SetAttr) (Attr, error) {
	for f := (fetcher{fs: fs, caller: caller}); ; {
		a, err := fs.setAttr(caller, ino, s)
		if err != nil {
			if err = f.fetch(err); err == nil {
				continue
			}
		}
		return a, err
	}
}

func (fs *FS) setAttr(caller *Caller, ino meta.Ino, s SetAttr) (Attr, error) {
	if fs.preloadInode(ino); s.Size != nil {
		fs.preloadEdge(ino, *s.Size)
		if err := fs.checkSpaceToGrow(ino, *s.Size); err != nil {
			return Attr{}, err
		}
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if s.Size != nil {
		if err := fs.claim(ino); err != nil {
			return Attr{}, err
		}
	}
	in, err := fs.view.inode(ino)
	if err != nil {
		return Attr{}, err
	}
	if s.Size != nil {
		return fs.setAttrSize(caller, ino, in, s, nil)
	}
	c := fs.begin(caller)
	if err := c.applyAttr(ino, &in, s); err != nil {
		return Attr{}, err
	}
	c.setInode(ino, in)
	if s.BeforeWrite && hasSetID(&in) {
		return fs.attr(ino, in), c.commitAnnouncement(ino)
	}
	return fs.attr(ino, in), c.commit(nil)
}

func (c *change) applyAttr(ino meta.Ino, in *meta.Inode, s SetAttr) error {
	const perm = 0o7777
	if s.Mode != nil {
		in.Mode = in.Mode&^perm | *s.Mode&perm
		if err := c.chmodACL(ino, in); err != nil {
			return err
		}
	}
	// This must come before the ownership change, because it depends on the old group.
	if s.KillSuidGid {
		chown := s.UID != nil || s.GID != nil
		c.killSuidGid(in, chown && (c.caller.UID == 0 || c.caller.UID == Unknown))
	}
	if s.UID != nil {
		in.UID = *s.UID
	}
	if s.GID != nil {
		in.GID = *s.GID
	}
	switch {
	case s.AtimeNow:
		in.Atime = c.now
	case s.Atime != nil:
		in.Atime = *s.Atime
	}
	switch {
	case s.MtimeNow:
		in.Mtime = c.now
	case s.Mtime != nil:
		in.Mtime = *s.Mtime
	}
	in.Ctime = c.now
	if s.Ctime != nil {
		in.Ctime = *s.Ctime
	}
	return nil
}

// Readlink returns the target of a symlink.
func (fs *FS) Readlink(ino meta.Ino) ([]byte, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.inode(ino)
	if err != nil {
		return nil, err
	}
	if in.Mode&syscall.S_IFMT != syscall.S_IFLNK {
		return nil, syscall.EINVAL
	}
	return fs.view.inline(ino)
}
