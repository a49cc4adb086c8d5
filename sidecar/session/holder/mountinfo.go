package holder

import "github.com/moby/sys/mountinfo"

// These are the kernel's file system types for FUSE. mountinfo shows them as TYPE.SUBTYPE.
const (
	typeFUSE    = "fuse"
	typeFUSEBlk = "fuseblk"
	subtype     = "remora"
)

// minorBits is the width of the minor number in the kernel's internal device numbers.
const minorBits = 20

// mountEntry holds the relevant fields of one line of mountinfo (proc_pid_mountinfo(5)).
type mountEntry struct {
	point string // resolved path of the mount point
	fs    string // file system type, including the subtype
	// connection is the kernel's internal device number, by which fusectl names a FUSE connection.
	connection uint32
}

// isRemora reports whether this package has created the mount.
func (e mountEntry) isRemora() bool {
	return e.fs == typeFUSE+"."+subtype || e.fs == typeFUSEBlk+"."+subtype
}

// mounts lists the mounts of this mount namespace in the kernel's order. If two mounts share a
// path, the upper one comes later.
func mounts() ([]mountEntry, error) {
	table, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	entries := make([]mountEntry, 0, len(table))
	for _, m := range table {
		entries = append(entries, mountEntry{point: m.Mountpoint, fs: m.FSType, connection: uint32(m.Major<<minorBits | m.Minor)})
	}
	return entries, nil
}

// topmost returns the uppermost mount at point, if point is a mount point.
func topmost(point string) (entry mountEntry, found bool, err error) {
	entries, err := mounts()
	if err != nil {
		return mountEntry{}, false, err
	}
	for _, e := range entries {
		if e.point == point {
			entry, found = e, true
		}
	}
	return entry, found, nil
}
