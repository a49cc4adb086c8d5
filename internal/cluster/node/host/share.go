package host

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// GrantGroup lets a group enter, list and sync the directory.
func (d *Dir) GrantGroup(gid int) error {
	f, err := d.open(".", unix.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.Chown(-1, gid), f.Chmod(0o750), f.Close())
}

// OwnedBy reports whether uid owns the directory.
func (d *Dir) OwnedBy(uid int) bool {
	var st unix.Stat_t
	return unix.Fstat(d.fd(), &st) == nil && int(st.Uid) == uid
}

// Locked reports whether any process holds an fcntl(2) lock on the file rel below the directory.
func (d *Dir) Locked(rel string) bool {
	fd, err := unix.Openat2(d.fd(), rel, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC, Resolve: resolve})
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK
}

// Link creates the symbolic link name in the directory, unless the name exists.
func (d *Dir) Link(name, target string) error {
	if err := checkName(name); err != nil {
		return err
	}
	if err := unix.Symlinkat(target, d.fd(), name); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("link %s/%s to %s: %w", d.path, name, target, err)
	}
	return nil
}
