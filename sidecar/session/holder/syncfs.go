package holder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

// Linux forwards sync(2) and syncfs(2) only to some FUSE servers: to those that request
// FUSE_HAS_SYNCFS where that is offered, and since 6.18 to mounts of type fuseblk. The holder tries
// each type on a mount that it never attaches, and uses the first on which the call arrives.

// capSyncfs is FUSE_HAS_SYNCFS, a flag of INIT.
const capSyncfs = 1 << 44

func openFUSE() (int, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/fuse (is the kernel module fuse loaded?): %w", err)
	}
	return fd, nil
}

// attachTree mounts the connection fd, and sets m.syncs. m.mu must be held.
func (m *Mount) attachTree(fd int) error {
	options := []string{"default_permissions", fmt.Sprint("max_read=", m.opts.MaxRead)}
	if m.opts.AllowOther && !m.opts.Block {
		options = append(options, "allow_other")
	}
	fsType, attributes := typeFUSE, unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOATIME
	if m.syncs = false; m.opts.ReadOnly {
		options, attributes = append(options, "ro"), attributes|unix.MOUNT_ATTR_RDONLY
	} else if !m.opts.Block { // a disk gets flushes instead
		fsType, m.syncs = m.chooseType()
	}
	if fsType == typeFUSEBlk {
		// sync(2) would wait for the first sidecar, which may never start. It skips a read-only file
		// system, so setReady makes this one writable.
		options = append(options, "ro")
	}
	tree, err := newTree(fsType, m.opts.Volume, fd, attributes, options...)
	if err != nil {
		return err
	}
	defer unix.Close(tree)
	return os.NewSyscallError("move_mount", unix.MoveMount(tree, "", unix.AT_FDCWD, m.point(), unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// chooseType returns the type for a writable file system, and whether it receives SYNCFS.
func (m *Mount) chooseType() (fsType string, syncs bool) {
	for _, fsType := range []string{typeFUSE, typeFUSEBlk} {
		if syncs, err := receivesSyncfs(fsType); syncs {
			return fsType, true
		} else if err != nil && m.opts.Log != nil {
			m.opts.Log.Warn("cannot test whether a mount type receives syncfs", "volume", m.opts.Volume, "type", fsType, "err", err)
		}
	}
	return typeFUSE, false
}

// newTree returns a mount of the connection fd that is not attached anywhere.
func newTree(fsType, source string, fd, attributes int, options ...string) (tree int, err error) {
	if fsType == typeFUSEBlk {
		device, err := emptyDevice()
		if err != nil {
			return -1, err
		}
		defer device.Close()
		source, options = device.Name(), append(options, fmt.Sprint("blksize=", os.Getpagesize()))
	}
	fs, err := unix.Fsopen(fsType, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(fs)
	defaults := []string{"source=" + source, "subtype=" + subtype, fmt.Sprint("fd=", fd), "rootmode=40000", "user_id=0", "group_id=0"}
	if err := configure(fs, append(defaults, options...)); err != nil {
		return -1, err
	} else if err := unix.FsconfigCreate(fs); err != nil {
		return -1, fmt.Errorf("create a file system of type %s: %w", fsType, err)
	}
	tree, err = unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, attributes)
	return tree, os.NewSyscallError("fsmount", err)
}

// emptyDevice returns a block device without content, which is all that fuseblk needs. The kernel
// detaches the device once it is neither open nor mounted.
func emptyDevice() (*os.File, error) {
	fd, err := unix.MemfdCreate("remora-fuseblk", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	backing := os.NewFile(uintptr(fd), "remora-fuseblk")
	defer backing.Close()
	return block.AttachLoop(backing, 4096, unix.LO_FLAGS_AUTOCLEAR)
}

func configure(fs int, options []string) (err error) {
	for _, option := range options {
		if key, value, ok := strings.Cut(option, "="); ok {
			err = unix.FsconfigSetString(fs, key, value)
		} else {
			err = unix.FsconfigSetFlag(fs, key)
		}
		if err != nil {
			return fmt.Errorf("mount option %s: %w", option, err)
		}
	}
	return nil
}

// reconfigure changes the options of the file system at a path. The kernel first syncs the file
// system, unless it is read-only.
func reconfigure(dir int, path string, options ...string) error {
	fs, err := unix.Fspick(dir, path, unix.FSPICK_CLOEXEC|unix.FSPICK_EMPTY_PATH|unix.FSPICK_SYMLINK_NOFOLLOW)
	if err != nil {
		return os.NewSyscallError("fspick", err)
	}
	defer unix.Close(fs)
	if err := configure(fs, options); err != nil {
		return err
	}
	return os.NewSyscallError("fsconfig", unix.FsconfigReconfigure(fs))
}

// receivesSyncfs reports whether syncing a file system of the given type causes a request. It never
// reads that request, because a process that waits for its own reply could not be killed.
func receivesSyncfs(fsType string) (bool, error) {
	returned, done, err := os.Pipe()
	if err != nil {
		return false, err
	}
	defer returned.Close()
	defer done.Close()
	fd, err := openFUSE()
	if err != nil {
		return false, err
	}
	tree, err := newTree(fsType, "probe", fd, 0)
	if err != nil {
		unix.Close(fd)
		return false, err
	}
	defer unix.Close(tree) // after the connection has ended
	if _, err := acceptInit(fd, capSyncfs); err != nil {
		unix.Close(fd)
		return false, err
	}
	synced := make(chan error)
	go func() {
		err := reconfigure(tree, "")
		_, _ = done.Write([]byte{0}) // the pipe is open and empty
		synced <- err
	}()
	ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}, {Fd: int32(returned.Fd()), Events: unix.POLLIN}}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		_, err = unix.Poll(ready, -1)
	}
	unix.Close(fd) // ends the connection, and with it the sync
	return ready[0].Revents&unix.POLLIN != 0, errors.Join(err, <-synced)
}

// minReadBuffer is FUSE_MIN_READ_BUFFER.
const minReadBuffer = 8192

// acceptInit replies to INIT, and returns the flags that the kernel offers. The requested flags must
// all be in flags2. With FUSE_REQUEST_TIMEOUT, the connection gets the shortest possible timeout.
func acceptInit(fd int, flags uint64) (offered uint64, err error) {
	const flags2 = 56 // offset in the request
	le, in := binary.LittleEndian, make([]byte, minReadBuffer)
	if _, err := unix.Read(fd, in); err != nil {
		return 0, fmt.Errorf("read FUSE INIT: %w", err)
	}
	reply := fuse.InitOut{Major: 7, Minor: 36, Flags: fuse.CAP_INIT_EXT, Flags2: uint32(flags >> 32), RequestTimeout: 1}
	return uint64(le.Uint32(in[flags2:])) << 32, writeMessage(fd, le.Uint64(in[8:]), 0, reply)
}

// writeMessage writes a reply to the kernel, or a notification if unique is 0.
func writeMessage(fd int, unique uint64, status int32, body any) error {
	header := fuse.OutHeader{Unique: unique, Status: status}
	header.Length = uint32(binary.Size(header) + binary.Size(body))
	out, _ := binary.Append(nil, binary.LittleEndian, header) // cannot fail for this type
	out, err := binary.Append(out, binary.LittleEndian, body)
	if err == nil {
		_, err = unix.Write(fd, out)
	}
	return err
}
