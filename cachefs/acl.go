package cachefs

import (
	"bytes"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// isACL reports whether name is one of the two extended attributes that hold POSIX ACLs.
//
// The kernel enforces ACLs. This package keeps them consistent with the file mode, as a local file
// system does: setting an access ACL updates the mode, chmod updates the ACL's mask, and new files
// inherit their directory's default ACL. Inode flags record which ACLs an inode has.

func isACL(name string) bool { return name == meta.XattrAccessACL || name == meta.XattrDefaultACL }

// aclFlag returns the inode flag that marks the presence of the named ACL.
func aclFlag(name string) uint32 {
	if name == meta.XattrDefaultACL {
		return meta.FlagDefaultACL
	}
	return meta.FlagAccessACL
}

// acl reads an ACL that must exist according to the inode's flags. FS.mu must be held.
func (v *view) acl(ino meta.Ino, name string) (meta.ACL, error) {
	b, ok, err := v.get(meta.XattrKey(ino, name))
	if err == nil && !ok {
		err = fmt.Errorf("inode %d: extended attribute %s is missing", ino, name)
	}
	if err != nil {
		return nil, err
	}
	return meta.DecodeACL(b)
}

// putACL sets an ACL. An access ACL that the mode bits can fully express is not stored.
func (c *change) putACL(ino meta.Ino, in *meta.Inode, name string, value []byte, killSgid bool) error {
	a, err := meta.DecodeACL(value)
	if err != nil {
		return syscall.EINVAL
	}
	if name == meta.XattrDefaultACL {
		if in.Mode&syscall.S_IFMT != syscall.S_IFDIR {
			return syscall.EACCES
		}
		in.Flags |= meta.FlagDefaultACL
		return c.putXattr(ino, in, name, bytes.Clone(value))
	}
	if killSgid {
		in.Mode &^= syscall.S_ISGID
	}
	return c.setAccessACL(ino, in, a)
}

// setAccessACL updates the mode from the ACL a, and stores a if it has entries beyond the mode
// bits.
func (c *change) setAccessACL(ino meta.Ino, in *meta.Inode, a meta.ACL) error {
	perm, extended := a.Mode()
	in.Mode = in.Mode&^0o777 | perm
	if extended {
		in.Flags |= meta.FlagAccessACL
		return c.putXattr(ino, in, meta.XattrAccessACL, a.Append(nil))
	} else if in.Flags&meta.FlagAccessACL == 0 {
		return nil
	}
	key := meta.XattrKey(ino, meta.XattrAccessACL)
	old, _, err := c.fs.view.get(key)
	c.deleteXattr(in, key, old)
	return err
}

// chmodACL updates the inode's access ACL, if any, to match the inode's new mode.
func (c *change) chmodACL(ino meta.Ino, in *meta.Inode) error {
	if in.Flags&meta.FlagAccessACL == 0 {
		return nil
	}
	a, err := c.fs.view.acl(ino, meta.XattrAccessACL)
	if err == nil {
		err = c.setAccessACL(ino, in, a.Chmod(in.Mode))
	}
	return err
}

// inheritACL applies the directory's default ACL to a new inode. Without a default ACL, it applies
// the umask instead.
func (c *change) inheritACL(parent meta.Ino, dir *meta.Inode, ino meta.Ino, in *meta.Inode, umask uint32) error {
	if in.Mode&syscall.S_IFMT == syscall.S_IFLNK {
		return nil
	}
	if dir.Flags&meta.FlagDefaultACL == 0 {
		in.Mode &^= umask & 0o777
		return nil
	}
	a, err := c.fs.view.acl(parent, meta.XattrDefaultACL)
	if err != nil {
		return err
	}
	if err := c.setAccessACL(ino, in, a.Inherit(in.Mode)); err != nil || in.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return err
	}
	in.Flags |= meta.FlagDefaultACL
	return c.putXattr(ino, in, meta.XattrDefaultACL, a.Append(nil))
}
