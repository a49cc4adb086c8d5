package block

import "os"

// These ioctl numbers are from xfs_fs.h.
const (
	ioctlXFSGeometry = 0x80705864 // XFS_IOC_FSGEOMETRY_V1
	ioctlXFSGrow     = 0x4010586e // XFS_IOC_FSGROWFSDATA
)

// xfs describes XFS. It is mounted with nouuid, because a volume restored from a snapshot may be on
// the same node as the original volume.
func xfs() fileSystem {
	return fileSystem{name: "xfs", option: "nouuid", mkfs: tool{"xfsprogs", "mkfs.xfs -q -f -K -b size=4096"},
		check: tool{"xfsprogs", "xfs_repair -n"}, repair: "xfs_repair -f", grow: growXFS,
		prepare: func(*os.File) error { return nil }} // the kernel replays the XFS log at mount time
}

func growXFS(_, root *os.File, blocks uint64) error {
	const leastGroup = 64 // minimum size of an allocation group, in blocks
	var geometry struct {
		_            [7]uint32
		inodePercent uint32
		blocks       uint64
		_            [72]byte
	}
	if err := ioctl(root, ioctlXFSGeometry, &geometry); err != nil || blocks < geometry.blocks+leastGroup {
		return err
	}
	return ioctl(root, ioctlXFSGrow, &struct {
		blocks       uint64
		inodePercent uint32
	}{blocks, geometry.inodePercent})
}
