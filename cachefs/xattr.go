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
	if in.Flags&meta.FlagPlain == 0 && !meta.IsHiddenXattr(name) {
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
	err = fs.readScanner().xattrNames(ino, func(name string) { names = append(names, name) })
	return names, err
}

// xattrNames calls visit for the visible extended attributes of an inode.
func (s *scanner) xattrNames(ino meta.Ino, visit func(name string)) error {
	lower, upper := meta.XattrRange(ino)
	return s.scan(lower, upper, func(key, _ []byte) (bool, error) {
		if name := meta.XattrName(key); !meta.IsHiddenXattr(name) {
			visit(name)
		}
		return true, nil
	})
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
	for f := (fetcher{fs: fs, caller: caller}); ; {
		if err := fs.setXattr(caller, ino, name, value, flags); !f.awaitSpace(err) {
			return err
		}
	}
}

func (fs *FS) setXattr(caller *Caller, ino meta.Ino, name string, value []byte, flags uint32) error {
	if err := fs.cfg.Log.Room(int64(len(value))); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	fs.awaitUnclaimed(ino)
	_, exists, err := fs.view.get(meta.XattrKey(ino, name))
	var listed int
	if err == nil && !exists {
		listed, err = fs.listSize(ino)
	}
	in, errInode := fs.view.inode(ino)
	switch {
	case errInode != nil || err != nil:
		return cmp.Or(errInode, err)
	case exists && flags&XattrCreate != 0:
		return syscall.EEXIST
	case !exists && flags&XattrReplace != 0:
		return syscall.ENODATA
	case !exists && listed+len(name)+1 > maxXattrList: // the kernel could not list the names
		return syscall.ENOSPC
	}
	c := fs.begin(caller)
	if isACL(name) {
		err = c.putACL(ino, &in, name, value, flags&XattrKillSgid != 0)
	} else {
		err = c.putXattr(ino, &in, name, append([]byte{}, value...))
	}
	if err != nil {
		return err
	}
	in.Ctime = c.now
	c.setInode(ino, in)
	if err = c.commit(nil); err == nil && (!exists || isACL(name)) {
		fs.noteListed(ino, name, 1)
	}
	return err
}

// maxListSizes limits the entries of FS.listSizes.
const maxListSizes = 1024

// listSize returns the length of an inode's list of attribute names. It is a long operation, because a
// scan also loads the values, so its result is cached. The file must be unclaimed.
func (fs *FS) listSize(ino meta.Ino) (size int, _ error) {
	if size, ok := fs.listSizes[ino]; ok {
		return size, nil
	}
	if in, err := fs.view.inode(ino); err != nil || in.Flags&meta.FlagPlain != 0 {
		return 0, err
	}
	if err := fs.fileScanner(ino).xattrNames(ino, func(name string) { size += len(name) + 1 }); err != nil {
		return 0, err
	}
	evictIfFull(fs.listSizes, maxListSizes)
	fs.listSizes[ino] = size
	return size, nil
}

// noteListed updates the cache of listSize after a name was added (sign 1) or removed (sign -1).
func (fs *FS) noteListed(ino meta.Ino, name string, sign int) {
	if size, ok := fs.listSizes[ino]; ok && !isACL(name) {
		fs.listSizes[ino] = size + sign*(len(name)+1)
	} else {
		delete(fs.listSizes, ino) // setting an ACL may also remove it
	}
}

// RemoveXattr removes an extended attribute.
func (fs *FS) RemoveXattr(caller *Caller, ino meta.Ino, name string) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	fs.awaitUnclaimed(ino)
	in, err := fs.view.inode(ino)
	if err != nil {
		return err
	}
	key := meta.XattrKey(ino, name)
	value, exists, err := fs.view.get(key)
	if err != nil {
		return err
	} else if !exists || meta.IsHiddenXattr(name) {
		if isACL(name) {
			return nil // local file systems also report success for a missing ACL
		}
		return cmp.Or(badXattr(name), error(syscall.ENODATA))
	}
	c := fs.begin(caller)
	c.deleteXattr(&in, key, value)
	in.Ctime = c.now
	c.setInode(ino, in)
	if err = c.commit(nil); err == nil {
		fs.noteListed(ino, name, -1)
	}
	return err
}

// deleteXattrs deletes as many attributes of an inode as one step may scan, starting at the name from.
// It returns the name of the next one, or "" if there is none.
func (c *change) deleteXattrs(ino meta.Ino, in *meta.Inode, from string) (next string, err error) {
	if in.Flags&meta.FlagPlain != 0 {
		return "", nil
	}
	scanned := 0
	_, upper := meta.XattrRange(ino)
	err = c.fs.view.scan(meta.XattrKey(ino, from), upper, func(key, value []byte) (bool, error) {
		if scanned >= scanStepBytes {
			next = meta.XattrName(key)
			return false, nil
		}
		scanned += max(len(value), scanKeyBytes)
		c.deleteXattr(in, bytes.Clone(key), value)
		return true, nil
	})
	return next, err
}
