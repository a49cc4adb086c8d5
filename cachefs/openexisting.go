package cachefs

import (
	"cmp"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Access is what a caller opens a file for.
type Access struct{ Read, Write, Truncate bool }

// OpenExisting serves an open with O_CREAT for a name that another mount has created since the kernel's lookup.
// The kernel believes that it creates the file, and checks no permissions. OpenExisting therefore returns EEXIST
// unless the name is a regular file to which the caller's UID and GID prove access. A truncation saves the same
// response as Create.
func (fs *FS) OpenExisting(caller *Caller, parent meta.Ino, name string, access Access) (Attr, error) {
	fs.preloadName(parent, name)
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	d, err := fs.view.dirent(parent, name)
	for ; err == nil && access.Truncate && fs.claimWaits(d.Ino); d, err = fs.view.dirent(parent, name) {
		if err := fs.claim(d.Ino); err != nil {
			return Attr{}, err
		}
	}
	dir, errDir := fs.view.directory(parent)
	if err = cmp.Or(errDir, err); err != nil {
		return Attr{}, err
	}
	in, err := fs.view.inode(d.Ino)
	switch {
	case err != nil:
		return Attr{}, err
	case !provesAccess(caller, &dir, &in, access):
		return Attr{}, syscall.EEXIST
	case access.Truncate:
		return fs.setAttrSize(caller, d.Ino, in, SetAttr{Size: new(uint64(0)), MtimeNow: true}, encodeInoResponse(d.Ino))
	}
	return fs.attr(d.Ino, in), nil
}

// provesAccess reports whether the kernel would allow an open, whatever the caller's other groups and capabilities
// and the sysctl fs.protected_regular are. A truncation must not have any privileges to remove.
func provesAccess(caller *Caller, dir, in *meta.Inode, access Access) bool {
	owns := caller.UID == in.UID
	if in.Mode&syscall.S_IFMT != syscall.S_IFREG || caller.UID == Unknown ||
		!owns && (in.Flags&meta.FlagAccessACL != 0 || dir.Mode&syscall.S_ISVTX != 0) ||
		access.Truncate && (hasSetID(in) || in.Flags&meta.FlagPlain == 0) {
		return false
	}
	allowed := in.Mode >> 3 & in.Mode // the caller may or may not be in the file's group
	if owns {
		allowed = in.Mode >> 6
	} else if caller.GID == in.GID {
		allowed = in.Mode >> 3
	}
	return (!access.Read || allowed&syscall.S_IROTH != 0) && (!access.Write && !access.Truncate || allowed&syscall.S_IWOTH != 0)
}
