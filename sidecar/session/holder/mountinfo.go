package holder

import "github.com/moby/sys/mountinfo"

// fsType is the file system type that mountinfo shows for every mount of this package.
const fsType = "fuse.remora"

// mountEntry holds the relevant fields of one line of mountinfo (proc_pid_mountinfo(5)).
type mountEntry struct {
	point string // resolved path of the mount point
	fs    string // file system type, including the subtype
	minor uint32 // minor device number; for FUSE, also the connection number in fusectl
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
		entries = append(entries, mountEntry{point: m.Mountpoint, fs: m.FSType, minor: uint32(m.Minor)})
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
