package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// openFlagErrors checks open with flags that conflict with the type of the file.
func openFlagErrors(c *check) {
	const never = unix.O_RDONLY
	c.part("directory", func(c *check) {
		c.make(dir, "dir")
		c.open("dir", unix.O_RDONLY, 0)
		c.open("dir", unix.O_RDONLY|unix.O_DIRECTORY, 0)
		for _, flags := range []int{unix.O_WRONLY, unix.O_RDWR, unix.O_RDONLY | unix.O_TRUNC, unix.O_WRONLY | unix.O_TRUNC,
			unix.O_RDWR | unix.O_TRUNC,
			unix.O_CREAT | unix.O_RDONLY, unix.O_CREAT | unix.O_RDWR} {
			c.open("dir", flags, 0o644, unix.EISDIR)
		}
		c.open("dir", unix.O_CREAT|unix.O_EXCL, 0o644, unix.EEXIST)
	})
	c.part("not a directory", func(c *check) {
		for _, k := range notDirs {
			c.make(k, "file")
			want := []error{unix.ENOTDIR}
			if k == symlink {
				want = []error{unix.ENOENT}
			}
			c.open("file", unix.O_DIRECTORY|unix.O_NONBLOCK|never, 0, want...)
			c.unlink("file")
		}
	})
	c.part("O_NOFOLLOW", func(c *check) {
		c.make(regular, "file")
		for _, target := range []string{"file", "missing"} {
			c.symlink(target, "way")
			for _, flags := range []int{unix.O_RDONLY | unix.O_CREAT, unix.O_RDONLY, unix.O_WRONLY, unix.O_RDWR} {
				c.open("way", flags|unix.O_NOFOLLOW, 0o644, unix.ELOOP)
			}
			c.unlink("way")
		}
		c.gone("missing")
		c.open("file", unix.O_RDONLY|unix.O_NOFOLLOW, 0)
	})
	c.part("create through a symlink", func(c *check) {
		c.symlink("new", "way")
		c.open("way", unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, 0o644, unix.EEXIST)
		c.gone("new")
		c.open("way", unix.O_CREAT|unix.O_WRONLY, 0o640)
		c.at("new").kind(regular).mode(0o640)
		c.at("way").kind(symlink)
	})
	c.part("O_WRONLY and O_RDWR together", func(c *check) {
		c.make(regular, "file")
		c.call("open with access mode 3", func() error {
			fd, err := unix.Open("file", unix.O_ACCMODE|unix.O_CLOEXEC, 0)
			if err == nil {
				err = unix.Close(fd)
			}
			return err
		}, []error{nil, unix.EINVAL})
	})
}

// openTruncate checks that O_TRUNC requires write permission, regardless of the access mode.
func openTruncate(c *check) {
	c.makeFor(nobody, regular, "file")
	c.must(appendByte("file"))
	for _, t := range []struct {
		mode uint32
		user user
	}{{0o477, nobody}, {0o747, other.with(65534)}, {0o774, other}, {0o177, nobody}, {0o717, other.with(65534)}, {0o771, other},
		{0o077, nobody},
		{0o707, other.with(65534)}, {0o770, other}, {0o747, other.in(65534)}} {
		c.as(nobody).chmod("file", t.mode)
		c.as(t.user).open("file", unix.O_RDONLY|unix.O_TRUNC, 0, unix.EACCES)
		c.as(t.user).open("file", unix.O_CREAT|unix.O_RDONLY|unix.O_TRUNC, 0o644, unix.EACCES)
		c.at("file").size(1).mode(t.mode)
	}
	c.as(nobody).chmod("file", 0o600)
	c.as(nobody).open("file", unix.O_RDONLY|unix.O_TRUNC, 0)
	c.at("file").size(0)
}

// openSpecial checks open on FIFOs with and without a peer, on sockets and on devices.
func openSpecial(c *check) {
	c.part("fifo", func(c *check) {
		c.make(fifo, "fifo")
		c.open("fifo", unix.O_WRONLY|unix.O_NONBLOCK, 0, unix.ENXIO)
		c.opened("fifo", unix.O_RDONLY|unix.O_NONBLOCK, 0, func(reader int) {
			c.opened("fifo", unix.O_WRONLY|unix.O_NONBLOCK, 0, func(writer int) {
				_, err := unix.Write(writer, []byte("word"))
				c.returned(err, "write to a fifo", nil)
				b := make([]byte, 9)
				n, err := unix.Read(reader, b)
				c.result(err == nil && string(b[:max(n, 0)]) == "word", "read from a fifo", fmt.Sprintf("%d bytes, %v", n, err))
				_, err = unix.Read(reader, b)
				c.returned(err, "read from an empty fifo", []error{unix.EAGAIN})
			})
			n, err := unix.Read(reader, make([]byte, 9))
			c.result(err == nil && n == 0, "EOF on a fifo", fmt.Sprintf("%d bytes, %v", n, err))
		})
		c.at("fifo").kind(fifo).size(0)
	})
	c.part("socket", func(c *check) {
		c.make(socket, "socket")
		for _, flags := range []int{unix.O_RDONLY, unix.O_WRONLY, unix.O_RDWR} {
			c.open("socket", flags, 0, unix.ENXIO)
		}
	})
	// No driver has this device number. On a nodev mount, opening any device fails with EACCES.
	c.part("device", func(c *check) {
		for _, k := range []kind{block, char} {
			c.mknod("device", uint32(k)|0o666, unix.Mkdev(239, 77))
			c.open("device", unix.O_RDONLY, 0, unix.ENXIO, unix.ENODEV, unix.EACCES)
			c.unlink("device")
		}
	})
}

// openRunning checks for ETXTBSY when writing to a running executable, and when executing a file
// that is open for writing.
func openRunning(c *check) {
	c.must(copyProgram("/bin/sleep", "program"))
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, c.dir+"/program", "60")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c.must(cmd.Start()) // returns after exec has succeeded
	c.truncate("program", 123, unix.ETXTBSY)
	for _, flags := range []int{unix.O_WRONLY, unix.O_RDWR, unix.O_RDONLY | unix.O_TRUNC} {
		c.open("program", flags, 0, unix.ETXTBSY)
	}
	c.open("program", unix.O_RDONLY, 0)
	c.rename("program", "renamed")
	c.open("renamed", unix.O_WRONLY, 0, unix.ETXTBSY)
	cancel()
	err := cmd.Wait()
	c.result(errors.As(err, new(*exec.ExitError)), "the program runs until it is killed", fmt.Sprint(err))
	c.opened("renamed", unix.O_WRONLY, 0, func(int) {
		c.returned(errnoIn(exec.Command(c.dir+"/renamed", "0").Run()), "exec of a file open for writing", []error{unix.ETXTBSY})
	})
	c.returned(exec.Command(c.dir+"/renamed", "0").Run(), "exec", nil)
	c.unlink("renamed")
}

func errnoIn(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

func copyProgram(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// openUnlinked checks that an open file remains usable after it is unlinked.
func openUnlinked(c *check) {
	c.make(regular, "file")
	c.opened("file", unix.O_RDWR, 0, func(fd int) {
		_, err := unix.Write(fd, []byte("Hello!"))
		c.returned(err, "write", nil)
		c.openFile(fd).nlink(1).size(6)
		c.unlink("file")
		c.gone("file")
		c.openFile(fd).kind(regular).nlink(0).size(6)
		b := make([]byte, 9)
		n, err := unix.Pread(fd, b, 0)
		c.result(err == nil && string(b[:max(n, 0)]) == "Hello!", "pread of an unlinked file", fmt.Sprintf("%d bytes, %v", n, err))
		_, err = unix.Pwrite(fd, []byte("more"), 6)
		c.returned(err, "pwrite to an unlinked file", nil)
		c.returned(unix.Fchmod(fd, 0o600), "fchmod of an unlinked file", nil)
		c.returned(unix.Fchown(fd, 1, 2), "fchown of an unlinked file", nil)
		c.openFile(fd).size(10).mode(0o600).owner(1, 2)
		c.make(regular, "file")
		c.at("file").isNot(c.openFile(fd))
		c.returned(unix.Linkat(fd, "", unix.AT_FDCWD, "new", unix.AT_EMPTY_PATH), "link of an unlinked file", []error{unix.ENOENT})
	})
	c.make(dir, "dir")
	c.opened("dir", unix.O_RDONLY, 0, func(fd int) {
		c.rmdir("dir")
		c.openFile(fd).kind(dir).nlink(0)
		c.returned(unix.Mkdirat(fd, "new", 0o755), "mkdir in a removed directory", []error{unix.ENOENT})
		_, err := unix.Openat(fd, "new", unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o644)
		c.returned(err, "create in a removed directory", []error{unix.ENOENT})
	})
}

// openLargeOffsets checks that files support 64-bit offsets.
func openLargeOffsets(c *check) {
	for _, far := range []int64{1<<31 + 1, 1<<32 - 1, 1<<32 + 1, 1 << 40, 15 << 40} {
		c.opened("file", unix.O_CREAT|unix.O_RDWR, 0o755, func(fd int) {
			_, err := unix.Pwrite(fd, []byte("a"), far)
			c.returned(err, fmt.Sprintf("pwrite at %d", far), nil)
			b := make([]byte, 2)
			n, err := unix.Pread(fd, b, far)
			c.result(err == nil && n == 1 && b[0] == 'a', fmt.Sprintf("pread at %d", far), fmt.Sprintf("%d bytes, %v", n, err))
		})
		c.at("file").size(far + 1)
		c.unlink("file")
	}
}
