package host

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Kind classifies a file system by its suitability for durable data.
type Kind struct {
	Name     string // empty for a local disk or an unrecognized file system
	Volatile bool   // data is lost when the machine or container restarts
	Remote   bool   // data is stored on other machines
}

// KindOf classifies the file system that contains path.
func KindOf(path string) (Kind, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return Kind{}, fmt.Errorf("statfs %s: %w", path, err)
	}
	switch uint32(fs.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return Kind{Name: "in memory (tmpfs)", Volatile: true}, nil
	case unix.OVERLAYFS_SUPER_MAGIC:
		return Kind{Name: "an overlay file system (a container's root)", Volatile: true}, nil
	case unix.NFS_SUPER_MAGIC:
		return Kind{Name: "NFS", Remote: true}, nil
	case unix.SMB_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC:
		return Kind{Name: "SMB", Remote: true}, nil
	case unix.CEPH_SUPER_MAGIC:
		return Kind{Name: "CephFS", Remote: true}, nil
	case unix.V9FS_MAGIC:
		return Kind{Name: "9p", Remote: true}, nil
	case unix.FUSE_SUPER_MAGIC:
		return Kind{Name: "FUSE", Remote: true}, nil
	}
	return Kind{}, nil
}
