package block

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
)

// These ioctl numbers are from xfs_fs.h.
const (
	ioctlXFSGeometry = 0x80705864 // XFS_IOC_FSGEOMETRY_V1
	ioctlXFSGrow     = 0x4010586e // XFS_IOC_FSGROWFSDATA
)

// xfs describes XFS. It is mounted with nouuid, because a volume restored from a snapshot may be on
// the same node as the original volume.
func xfs() fileSystem {
	return fileSystem{name: "xfs", options: []string{"nouuid", "discard"}, mkfs: formatXFS, newFeatures: newXFSFeatures,
		check: tool{"xfsprogs", "xfs_repair -n"}, repair: "xfs_repair -f", grow: growXFS,
		prepare: func(*os.File) error { return nil }} // the kernel replays the XFS log at mount time
}

// mkfsXFS and laterXFSOptions list the features explicitly, so that Linux 5.10 can mount the result
// regardless of the defaults of mkfs.xfs.
const mkfsXFS = "mkfs.xfs -q -f -K -b size=4096 -m crc=1,finobt=1,reflink=1,rmapbt=0 -i sparse=1 -n ftype=1"

// laterXFSOptions returns the options that older versions of mkfs.xfs reject. A version that rejects
// an option does not have the feature either.
func laterXFSOptions() []string {
	return []string{"-m bigtime=1", "-m inobtcount=1", "-i nrext64=0", "-i exchange=0", "-n parent=0", "-m metadir=0"}
}

func formatXFS(device string) error {
	command := []string{mkfsXFS}
	for _, option := range laterXFSOptions() {
		// mkfs.xfs parses its arguments in order, so it reaches -V only if it knows the option.
		err := tool{"xfsprogs", "mkfs.xfs " + option}.run("-V")
		if err == nil {
			command = append(command, option)
		} else if exitCode(err) <= 0 {
			return err
		}
	}
	return tool{"xfsprogs", strings.Join(command, " ")}.run(device)
}

// These are offsets in the XFS superblock (struct xfs_dsb).
const (
	xfsSectorSizeAt = 102
	xfsReadOnlyAt   = 212
	xfsIncompatAt   = 216
	xfsChecksumAt   = 224
)

// newXFSFeatures implements fileSystem.newFeatures. It reports the features added since Linux 5.8,
// the oldest kernel that can attach a disk.
func newXFSFeatures(head []byte) string {
	const oldIncompat = 0x7 // ftype, sparse, meta_uuid
	const oldReadOnly = 0x7 // finobt, rmapbt, reflink
	be := binary.BigEndian
	size := int(be.Uint16(head[xfsSectorSizeAt:]))
	if size < 512 || size > len(head) {
		return ""
	}
	super := bytes.Clone(head[:size])
	clear(super[xfsChecksumAt:][:4])
	if binary.LittleEndian.Uint32(head[xfsChecksumAt:]) != crc32c(super) {
		return ""
	}
	return featureBits(be.Uint32(super[xfsIncompatAt:])&^oldIncompat, be.Uint32(super[xfsReadOnlyAt:])&^oldReadOnly)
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
