package block

import (
	"encoding/binary"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// mkfsExt4 lists the features explicitly, so that every node's kernel can mount the result
// regardless of the mke2fs version. Lazy initialization is disabled, because zeroing only punches
// holes in the disk and is cheap. No blocks are reserved for root.
const mkfsExt4 = "mke2fs -q -F -t ext4 -T default -b 4096 -I 256 -i 8192 -m 0 " +
	"-E nodiscard,lazy_itable_init=0,lazy_journal_init=0 " +
	"-O none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super," +
	"large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

const ioctlExt4Resize = 0x40086610 // EXT4_IOC_RESIZE_FS

func e2fsprogs(command string) tool { return tool{"e2fsprogs", command} }

func ext4() fileSystem {
	return fileSystem{name: "ext4", options: []string{"errors=remount-ro", "discard"},
		mkfs: e2fsprogs(mkfsExt4).run, check: e2fsprogs("e2fsck -fn"), repair: "e2fsck -f",
		prepare: prepareExt4, grow: growExt4, newFeatures: newExt4Features}
}

// newExt4Features implements fileSystem.newFeatures. It reports the features that mkfsExt4 does not
// set, which an administrator may have added with tune2fs.
func newExt4Features(head []byte) string {
	const incompatAt, readOnlyAt, checksumAt = 0x60, 0x64, 0x3fc
	const ownIncompat, ownReadOnly = 0x2c6, 0x46b // includes needs_recovery
	le, super := binary.LittleEndian, head[1024:2048]
	if le.Uint32(super[checksumAt:]) != ^crc32c(super[:checksumAt]) {
		return ""
	}
	return featureBits(le.Uint32(super[incompatAt:])&^ownIncompat, le.Uint32(super[readOnlyAt:])&^ownReadOnly)
}

// prepareExt4 replays the journal. It grows the file system offline only if the kernel would reject
// an online resize, because resize2fs is not journaled.
func prepareExt4(device *os.File) error {
	if err := preen("e2fsck -p", device); err != nil || mayResizeMounted() {
		return err
	}
	blocks, err := blocksOf(device)
	if err != nil {
		return err
	}
	if can, err := ext4CanGrow(device, blocks); err != nil || !can {
		return err
	}
	if err := preen("e2fsck -fp", device); err != nil {
		return err
	}
	return e2fsprogs("resize2fs").run(device.Name())
}

func preen(command string, device *os.File) error {
	const corrected = 1 | 2 // exit codes for corrected errors; see e2fsck(8)
	err := e2fsprogs(command).run(device.Name())
	if code := exitCode(err); code > 0 && code&^corrected == 0 {
		return nil
	}
	return asCorruption(err)
}

func mayResizeMounted() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

func growExt4(device, root *os.File, blocks uint64) error {
	if can, err := ext4CanGrow(device, blocks); err != nil || !can {
		return err
	}
	err := ioctl(root, ioctlExt4Resize, &blocks)
	if err != nil && !mayResizeMounted() {
		return fmt.Errorf("online resize of ext4 requires CAP_SYS_RESOURCE: %w", err)
	}
	return err
}

// ext4CanGrow reads the superblock (Documentation/filesystems/ext4/super.rst) and reports whether
// the file system can grow to the given number of blocks. A new block group is added only if it is
// larger than its own metadata.
func ext4CanGrow(device *os.File, blocks uint64) (bool, error) {
	const groupBlocks, leastGroup = 8 * blockSize, 16 << 20 / blockSize
	super := make([]byte, 1024)
	if _, err := device.ReadAt(super, 1024); err != nil {
		return false, err
	}
	have := uint64(binary.LittleEndian.Uint32(super[0x4:])) | uint64(binary.LittleEndian.Uint32(super[0x150:]))<<32
	return blocks >= have+leastGroup || blocks > have && have%groupBlocks != 0, nil
}
