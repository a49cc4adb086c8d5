package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Flags for Rename, with the values of renameat2(2).
const (
	RenameNoReplace = 1
	RenameExchange  = 2
	RenameWhiteout  = 4
)

// renameEnd is the source or the destination of a rename.
type renameEnd struct {
	parent meta.Ino
	name   string
	d      meta.Dirent
	in     meta.Inode
	exists bool
}

func (v *view) renameEnd(parent meta.Ino, name string) (renameEnd, error) {
	p := renameEnd{parent: parent, name: name}
	if len(name) > MaxName {
		return p, syscall.ENAMETOOLONG
	}
	var err error
	if p.d, err = v.dirent(parent, name); err != nil {
		if errors.Is(err, syscall.ENOENT) {
			err = nil
		}
		return p, err
	}
	p.exists = true
	p.in, err = v.inode(p.d.Ino)
	return p, err
}

func (p *renameEnd) isDir() bool { return p.in.Mode&syscall.S_IFMT == syscall.S_IFDIR }

// dirs holds the one or two directories of a rename, so that a rename within one directory modifies
// a single inode value.
type dirs map[meta.Ino]*meta.Inode

func (v *view) directories(inos ...meta.Ino) (dirs, error) {
	ds := dirs{}
	for _, ino := range inos {
		in, err := v.directory(ino)
		if err != nil {
			return nil, err
		}
		if ds[ino] == nil {
			ds[ino] = &in
		}
	}
	return ds, nil
}

// Rename moves a name, replacing the destination, or exchanges two names. With RenameWhiteout, a
// whiteout replaces the old name. Only a longer name or a whiteout requires free disk space, so
// that applications can still replace a file atomically on a full disk. Unless the volume is
// shared, the kernel has already checked that no directory is moved into itself.
func (fs *FS) Rename(caller *Caller, parent meta.Ino, name string, newParent meta.Ino, newName string, flags uint32) error {
	if flags&^(RenameNoReplace|RenameExchange|RenameWhiteout) != 0 || flags&RenameExchange != 0 && flags != RenameExchange {
		return syscall.EINVAL
	}
	if len(newName) > len(name) || flags&RenameWhiteout != 0 {
		if err := fs.cfg.Log.Room(0); err != nil {
			return err
		}
	}
	fs.preloadInode(parent)
	fs.preloadInode(newParent)
	fs.preloadName(parent, name)
	fs.preloadName(newParent, newName)
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	ds, err := fs.view.directories(parent, newParent)
	if err != nil {
		return err
	}
	from, err := fs.view.renameEnd(parent, name)
	if err != nil {
		return err
	}
	to, err := fs.view.renameEnd(newParent, newName)
	if err != nil {
		return err
	}
	switch {
	case !from.exists:
		return syscall.ENOENT
	case flags&RenameExchange != 0 && !to.exists:
		return syscall.ENOENT
	case flags&RenameNoReplace != 0 && to.exists:
		return syscall.EEXIST
	case to.exists && from.d.Ino == to.d.Ino:
		return nil // POSIX specifies a no-op if both names refer to the same file
	}
	if fs.otherKernels(caller) {
		if err := fs.view.checkNoCycle(&from, &to, flags); err != nil {
			return err
		}
	}
	c := fs.begin(caller)
	if flags&RenameExchange != 0 {
		c.exchange(ds, &from, &to)
	} else if err := c.replace(ds, &from, &to, flags&RenameWhiteout != 0); err != nil {
		return err
	}
	for ino, in := range ds {
		c.setInode(ino, *in)
	}
	return c.commit(nil)
}

// checkNoCycle returns EINVAL if a rename would move a directory below itself.
func (v *view) checkNoCycle(from, to *renameEnd, flags uint32) error {
	below := func(moved *renameEnd, dir meta.Ino) error {
		for moved.isDir() && from.parent != to.parent && dir != meta.Root {
			if dir == moved.d.Ino {
				return syscall.EINVAL
			}
			in, err := v.inode(dir)
			if err != nil {
				return err
			}
			dir = in.Parent
		}
		return nil
	}
	if err := below(from, to.parent); err != nil || flags&RenameExchange == 0 {
		return err
	}
	return below(to, from.parent)
}

func (c *change) replace(ds dirs, from, to *renameEnd, whiteout bool) error {
	if to.exists {
		if err := removable(&to.in, from.isDir()); err != nil {
			return err
		}
		c.unlink(to.parent, ds[to.parent], to.name, to.d)
		c.dropLink(to.d.Ino, &to.in, ds[to.parent])
	}
	c.unlink(from.parent, ds[from.parent], from.name, from.d)
	switch {
	// The destination keeps its cookie, so a concurrent listing sees the name exactly once.
	case to.exists:
		c.linkAt(to.parent, ds[to.parent], to.name, from.d.Ino, from.in.Mode, to.d.Cookie)
	// Keep the source's cookie. Otherwise, a listing that renames each entry would never end.
	case to.parent == from.parent && !whiteout:
		c.linkAt(to.parent, ds[to.parent], to.name, from.d.Ino, from.in.Mode, from.d.Cookie)
	default:
		c.link(to.parent, ds[to.parent], to.name, from.d.Ino, from.in.Mode)
	}
	c.moved(ds, from, to.parent)
	if whiteout {
		return c.whiteout(ds[from.parent], from)
	}
	return nil
}

// whiteout creates an overlayfs whiteout (a character device 0:0) under the old name of a renamed
// file. A whiteout hides that name in lower layers. The name exists throughout, so it keeps its
// readdir cookie.
func (c *change) whiteout(dir *meta.Inode, p *renameEnd) error {
	ino, in, err := c.newInode(p.parent, dir, Node{Mode: syscall.S_IFCHR})
	if err != nil {
		return err
	}
	c.linkAt(p.parent, dir, p.name, ino, in.Mode, p.d.Cookie)
	c.setInode(ino, in)
	return nil
}

func (c *change) exchange(ds dirs, a, b *renameEnd) {
	c.unlink(a.parent, ds[a.parent], a.name, a.d)
	c.unlink(b.parent, ds[b.parent], b.name, b.d)
	c.linkAt(b.parent, ds[b.parent], b.name, a.d.Ino, a.in.Mode, b.d.Cookie)
	c.linkAt(a.parent, ds[a.parent], a.name, b.d.Ino, b.in.Mode, a.d.Cookie)
	c.moved(ds, a, b.parent)
	c.moved(ds, b, a.parent)
}

// moved updates and stores the inode of p after its name has moved to newParent.
func (c *change) moved(ds dirs, p *renameEnd, newParent meta.Ino) {
	p.in.Ctime = c.now
	if p.isDir() && p.parent != newParent {
		p.in.Parent = newParent
		ds[p.parent].Nlink--
		ds[newParent].Nlink++
	}
	c.setInode(p.d.Ino, p.in)
}
