package powercut

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// fileSystem describes a file system that stores a node's replicas.
type fileSystem struct {
	name    string
	size    int64 // disk size in bytes
	mkfs    []string
	options string // options for mount(2); must allow mounting several images of one disk
}

// broken reports whether a mount failed with a checksum error, because a torn write hit one of the
// file system's own 4 KiB blocks. Only the file system's repair tool can fix that.
//
// On ext4, the block is the superblock ("Found ext4 filesystem with invalid superblock checksum").
// On XFS, it is a directory block whose first sector, which holds the log position, is newer than
// the rest. XFS then skips replay for the block, and the block fails verification.
func broken(err error) bool { return errors.Is(err, unix.EBADMSG) }

var (
	ext4 = fileSystem{name: "ext4", size: 256 << 20, options: "commit=1",
		mkfs: []string{"mkfs.ext4", "-q", "-F", "-b", "4096", "-J", "size=8", "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard"}}
	xfs = fileSystem{name: "xfs", size: 320 << 20, options: "nouuid",
		mkfs: []string{"mkfs.xfs", "-q", "-f", "-K"}}
	btrfs = fileSystem{name: "btrfs", size: 400 << 20, mkfs: []string{"mkfs.btrfs", "-q", "-f", "-K"}}
)

// limit is the timeout of every child process.
const limit = time.Minute

// make creates an image file that contains an empty file system.
func (fs fileSystem) make(t testing.TB, file string) {
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, fs.size))
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	out, err := exec.CommandContext(ctx, fs.mkfs[0], append(fs.mkfs[1:], file)...).CombinedOutput()
	require.NoError(t, err, "%s: %s", fs.mkfs[0], out)
}

// mounted is a file system that is mounted from a loop device.
type mounted struct{ dir string }

// mount creates dir and mounts the disk image file on it. If direct is set, the loop device uses
// direct I/O, so every request reaches the file immediately.
func (fs fileSystem) mount(file, dir string, direct bool) (*mounted, error) {
	loop, err := attach(file, direct)
	if err != nil {
		return nil, fmt.Errorf("loop device on %s: %w", file, err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errors.Join(err, loop.Close())
	}
	if err := unix.Mount(loop.Name(), dir, fs.name, 0, fs.options); err != nil {
		return nil, errors.Join(fmt.Errorf("mount %s on %s: %w", fs.name, dir, err), loop.Close())
	}
	return &mounted{dir: dir}, loop.Close()
}

// unmount unmounts the file system, which also detaches its loop device, and removes the mount
// point.
func (m *mounted) unmount() error {
	var err error
	for range 200 {
		if err = unix.Unmount(m.dir, unix.UMOUNT_NOFOLLOW); !errors.Is(err, unix.EBUSY) {
			break
		}
		time.Sleep(10 * time.Millisecond) // a killed process may still be closing its files
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", m.dir, err)
	}
	return os.Remove(m.dir)
}

// attach attaches a file to a free loop device. The device detaches when its last user closes it.
func attach(file string, direct bool) (*os.File, error) {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }()
	config := unix.LoopConfig{Fd: uint32(f.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if direct {
		config.Info.Flags |= unix.LO_FLAGS_DIRECT_IO
	}
	for range 100 { // retry if another process takes the free device first
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, checkDirect(loop, direct)
		}
		if err := errors.Join(loop.Close()); err != nil {
			return nil, err
		}
		if !errors.Is(err, unix.EBUSY) {
			return nil, err
		}
	}
	return nil, errors.New("other processes took every free loop device")
}

func checkDirect(loop *os.File, direct bool) error {
	info, err := unix.IoctlLoopGetStatus64(int(loop.Fd()))
	if err == nil && direct && info.Flags&unix.LO_FLAGS_DIRECT_IO == 0 {
		err = errors.New("the kernel refuses direct I/O")
	}
	if err != nil {
		return errors.Join(err, loop.Close())
	}
	return nil
}

// loopDevices lists the loop devices whose backing files are below dir.
func loopDevices(dir string) (left []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, f := range files {
		if b, err := os.ReadFile(f); err == nil && strings.HasPrefix(string(b), dir) {
			left = append(left, filepath.Base(filepath.Dir(filepath.Dir(f))))
		}
	}
	return left
}

// copyFile copies a file and preserves its holes.
func copyFile(t testing.TB, to, from string) {
	in, err := os.Open(from)
	require.NoError(t, err)
	defer func() { require.NoError(t, in.Close()) }()
	out, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	require.NoError(t, err)
	defer func() { require.NoError(t, out.Close()) }()
	info, err := in.Stat()
	require.NoError(t, err)
	require.NoError(t, out.Truncate(info.Size()))
	buf := make([]byte, 1<<20)
	for off := int64(0); ; {
		off, err = unix.Seek(int(in.Fd()), off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return
		}
		require.NoError(t, err)
		end, err := unix.Seek(int(in.Fd()), off, unix.SEEK_HOLE)
		require.NoError(t, err)
		for off < end {
			n, err := in.ReadAt(buf[:min(int64(len(buf)), end-off)], off)
			require.NoError(t, err)
			_, err = out.WriteAt(buf[:n], off)
			require.NoError(t, err)
			off += int64(n)
		}
	}
}
