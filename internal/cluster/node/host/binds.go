package host

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// DetachStaleBinds detaches the mounts below dir that belong to another file system than the
// topmost mount at source, and returns their number. It does nothing if source is not a mount
// point, and never accesses any of the file systems.
func DetachStaleBinds(dir, source string) (detached int, err error) {
	table, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.Mountpoint != source && !strings.HasPrefix(m.Mountpoint, dir+"/"), false
	})
	if err != nil {
		return 0, err
	}
	slices.Reverse(table) // upper mounts first
	i := slices.IndexFunc(table, func(m *mountinfo.Info) bool { return m.Mountpoint == source })
	if i < 0 {
		return 0, nil
	}
	var errs []error
	for _, m := range table {
		// A device number is not reused while a mount of its file system exists.
		if m.Mountpoint == source || m.Major == table[i].Major && m.Minor == table[i].Minor {
			continue
		}
		switch err := unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); {
		case err == nil:
			detached++
		// EINVAL and ENOENT mean that the kubelet has already removed the mount.
		case !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT):
			errs = append(errs, fmt.Errorf("unmount %s: %w", m.Mountpoint, err))
		}
	}
	return detached, errors.Join(errs...)
}
