package cachefs

import (
	"bytes"
	"cmp"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// badXattr validates the name of an extended attribute. It returns EOPNOTSUPP for an unsupported
// namespace, and EINVAL for a namespace prefix without a name.
func badXattr(name string) error {
	for _, space := range []string{"user.", "trusted.", "security."} {
		if rest, ok := strings.CutPrefix(name, space); ok {
			if rest == "" {
				return syscall.EINVAL
			}
			return nil
		}
	}
	if isACL(name) {
		return nil
	}
	return syscall.EOPNOTSUPP
}

// isHidden reports whether an attribute holds the file system's own state.
func isHidden(name string) bool {
	return isReservation(name) || strings.HasPrefix(name, clientPrefix) || outlastsRevert(name)
}

// xattrSELinux is the attribute for SELinux labels, which the kernel does not set on this file
// system. If a file has no label, GetXattr returns EOPNOTSUPP, so that tools such as ls -l and cp
// -a ask once instead of once per file.
const xattrSELinux = "security.selinux"

// GetXattr returns an extended attribute.
func (fs *FS) GetXattr(ino meta.Ino, name string) ([]byte, error) {
	fs.preloadInode(ino)
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.inode(ino)
	if err != nil {
		return nil, err
	}
	// Fast path: the kernel requests the ACL on the first permission check of every file that the
	// caller does not own.
	if isACL(name) && in.Flags&aclFlag(name) == 0 {
		return nil, syscall.ENODATA
	}
	var b []byte
	ok := false
	// Skip the lookup if possible: the kernel requests security.capability on the first write to
	// every file.
	if in.Flags&meta.FlagPlain == 0 && !isHidden(name) {
		b, ok, err = fs.view.get(meta.XattrKey(ino, name))
	}
	if err == nil && !ok {
		err = cmp.Or(badXattr(name), error(syscall.ENODATA))
		if name == xattrSELinux {
			err = syscall.EOPNOTSUPP
		}
	}
	return b, err
}

// ListXattr returns the names of an inode's extended attributes.
func (fs *FS) ListXattr(ino meta.Ino) ([]string, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.inode(ino)
	if err != nil || in.Flags&meta.FlagPlain != 0 {
		return nil, err
	}
	var names []string
	lower, upper := meta.XattrRange(ino)
	err = fs.view.scan(lower, upper, func(key, _ []byte) (bool, error) {
		if name := meta.XattrName(key); !isHidden(name) {
			names = append(names, name)
		}
		return true, nil
	})
	return names, err
}

// Flags for SetXattr.
const (
	XattrCreate  = 1
	XattrReplace = 2
	// XattrKillSgid clears the set-group-ID bit when an access ACL is set. It is not a flag of
	// setxattr(2).
	XattrKillSgid = 1 << 31
)

const maxXattrList = 64 << 10 // XATTR_LIST_MAX in Linux

// SetXattr sets an extended attribute. Setting an access ACL also updates the mode.
func (fs *FS) SetXattr(caller *Caller, ino meta.Ino, name string, value []byte, flags uint32) error {
	if len(name) > MaxName {
		return syscall.ERANGE
	}
	if len(value) > MaxXattr {
		return syscall.E2BIG
	}
	if err := badXattr(name); err != nil {
		return err
	}
	if err := fs.cfg.Log.Room(int64(len(value))); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	in, err := fs.view.inode(ino)
	if err != nil {
		return err
	}
	key := meta.XattrKey(ino, name)
	_, exists, err := fs.view.get(key)
	switch {
	case err != nil:
		return err
	case exists && flags&XattrCreate != 0:
		return syscall.EEXIST
	case !exists && flags&XattrReplace != 0:
		return syscall.ENODATA
	}
	if !exists {
		if err := fs.view.listFits(ino, name); err != nil {
			return err
		}
	}
	c := fs.begin(caller)
	if !isACL(name) {
		in.Flags &^= meta.FlagPlain
		c.set(key, append([]byte{}, value...))
	} else if err := c.putACL(ino, &in, name, value, flags&XattrKillSgid != 0); err != nil {
		return err
	}
	in.Ctime = c.now
	c.setInode(ino, in)
	return c.commit(nil)
}

// listFits returns ENOSPC if adding name would make the inode's list of attribute names longer than
// the kernel can return. FS.mu must be held.
func (v *view) listFits(ino meta.Ino, name string) error {
	size := len(name) + 1
	lower, upper := meta.XattrRange(ino)
	err := v.scan(lower, upper, func(key, _ []byte) (bool, error) {
		if name := meta.XattrName(key); !isHidden(name) {
			size += len(name) + 1
		}
		return true, nil
	})
	if err == nil && size > maxXattrList {
		err = syscall.ENOSPC
	}
	return err
}

// RemoveXattr removes an extended attribute.
func (fs *FS) RemoveXattr(caller *Caller, ino meta.Ino, name string) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	in, err := fs.view.inode(ino)
	if err != nil {
		return err
	}
	key := meta.XattrKey(ino, name)
	if _, exists, err := fs.view.get(key); err != nil {
		return err
	} else if !exists || isHidden(name) {
		if isACL(name) {
			return nil // local file systems also report success for a missing ACL
		}
		return cmp.Or(badXattr(name), error(syscall.ENODATA))
	}
	c := fs.begin(caller)
	c.delete(key)
	if isACL(name) {
		in.Flags &^= aclFlag(name)
	}
	in.Ctime = c.now
	c.setInode(ino, in)
	return c.commit(nil)
}

// deleteXattrs deletes as many attributes of an inode as one step may scan, and reports whether
// others remain.
func (c *change) deleteXattrs(ino meta.Ino, in *meta.Inode) (more bool, err error) {
	if in.Flags&meta.FlagPlain != 0 {
		return false, nil
	}
	scanned := 0
	lower, upper := meta.XattrRange(ino)
	err = c.fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		if more = scanned >= scanStepBytes; more {
			return false, nil
		}
		scanned += max(len(value), scanKeyBytes)
		if name := meta.XattrName(key); isACL(name) {
			in.Flags &^= aclFlag(name)
		}
		c.delete(bytes.Clone(key))
		return true, nil
	})
	return more, err
}
