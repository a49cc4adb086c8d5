package block

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// fileSystem holds the commands and functions that differ between ext4 and XFS.
type fileSystem struct {
	name    string
	options []string // mount options
	mkfs    func(device string) error
	check   tool   // read-only check
	repair  string // repair command to suggest to the administrator
	prepare func(device *os.File) error
	grow    func(device, root *os.File, blocks uint64) error // online resize
	// newFeatures describes the features in a superblock that some kernels lack. It returns "" if
	// there are none, or if the superblock is corrupt. head is the first block of the disk.
	newFeatures func(head []byte) string
}

func fileSystemOf(name string) (fileSystem, error) {
	switch name {
	case "ext4":
		return ext4(), nil
	case "xfs":
		return xfs(), nil
	}
	return fileSystem{}, fmt.Errorf("unknown file system %q; allowed: ext4, xfs", name)
}

func (fs fileSystem) mount(device *os.File, target string) error {
	return fs.mountError(device, unix.Mount(device.Name(), target, fs.name, unix.MS_NODEV|unix.MS_NOATIME,
		strings.Join(fs.options, ",")))
}

// mountDetached mounts the device without attaching it to a path, and calls work with the root
// directory. The mount disappears at the latest when this process exits.
func (fs fileSystem) mountDetached(device *os.File, work func(root int) error) error {
	config, err := unix.Fsopen(fs.name, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fs.mountError(device, err)
	}
	defer unix.Close(config)
	for _, option := range fs.options {
		if key, value, ok := strings.Cut(option, "="); ok {
			err = errors.Join(err, unix.FsconfigSetString(config, key, value))
		} else {
			err = errors.Join(err, unix.FsconfigSetFlag(config, key))
		}
	}
	if err := errors.Join(err, unix.FsconfigSetString(config, "source", device.Name())); err != nil {
		return fmt.Errorf("set %s mount options: %w", fs.name, err)
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return fs.mountError(device, err)
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return fs.mountError(device, err)
	}
	defer unix.Close(root)
	return work(root)
}

// mountError classifies an error from mounting the device. The kernel returns EINVAL both for an
// unrecognizable superblock and for an unknown feature, so the superblock decides between the two.
func (fs fileSystem) mountError(device io.ReaderAt, err error) error {
	if errors.Is(err, unix.EINVAL) {
		head := make([]byte, blockSize)
		if _, readErr := device.ReadAt(head, 0); readErr != nil {
			return fmt.Errorf("mount %s: %w; read the superblock: %w", fs.name, err, readErr)
		}
		if features := fs.newFeatures(head); features != "" {
			return fmt.Errorf("mount %s: %w: the superblock is intact, but has features that this node's kernel "+
				"may not support: %s (see dmesg); fix: run the pod on a node with a newer kernel", fs.name, err, features)
		}
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENODEV):
		return fmt.Errorf("this node's kernel does not support %s; fix: modprobe %[1]s on the node", fs.name)
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EBADMSG):
		return errorf(Damaged, "the kernel cannot mount the file system: %v (see dmesg for the reason)", err)
	}
	return fmt.Errorf("mount %s: %w", fs.name, err)
}

// featureBits formats a superblock's feature masks. It returns "" if both are empty.
func featureBits(incompat, readOnly uint32) string {
	if incompat|readOnly == 0 {
		return ""
	}
	return fmt.Sprintf("incompat %#x, ro_compat %#x", incompat, readOnly)
}

func crc32c(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
