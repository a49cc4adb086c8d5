package block

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// fileSystem holds the commands and functions that differ between ext4 and XFS.
type fileSystem struct {
	name    string
	option  string // mount option
	mkfs    tool
	check   tool   // read-only check
	repair  string // repair command to suggest to the administrator
	prepare func(device *os.File) error
	grow    func(device, root *os.File, blocks uint64) error // online resize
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
	return fs.mountError(unix.Mount(device.Name(), target, fs.name, unix.MS_NODEV|unix.MS_NOATIME, fs.option))
}

// mountDetached mounts the device without attaching it to a path, and calls work with the root
// directory. The mount disappears at the latest when this process exits.
func (fs fileSystem) mountDetached(device *os.File, work func(root int) error) error {
	config, err := unix.Fsopen(fs.name, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fs.mountError(err)
	}
	defer unix.Close(config)
	if key, value, ok := strings.Cut(fs.option, "="); ok {
		err = unix.FsconfigSetString(config, key, value)
	} else {
		err = unix.FsconfigSetFlag(config, key)
	}
	if err := errors.Join(err, unix.FsconfigSetString(config, "source", device.Name())); err != nil {
		return fmt.Errorf("set %s mount options: %w", fs.name, err)
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return fs.mountError(err)
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return fs.mountError(err)
	}
	defer unix.Close(root)
	return work(root)
}

func (fs fileSystem) mountError(err error) error {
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
