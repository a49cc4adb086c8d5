package e2e

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// makeKinds is a worker that creates the kinds of files that makeTree omits: special files, ACLs,
// and a file of several chunks with holes and with overwritten and copied ranges.
func makeKinds(args []string) error {
	in := func(name string) string { return filepath.Join(args[0], name) }
	acl := accessList()
	err := errors.Join(
		unix.Mknod(in("character"), unix.S_IFCHR|0o640, int(unix.Mkdev(1, 3))),
		unix.Mknod(in("block"), unix.S_IFBLK|0o604, int(unix.Mkdev(259, 70000))),
		unix.Mknod(in("socket"), unix.S_IFSOCK|0o700, 0),
		os.Mkdir(in("shared"), 0o775),
		unix.Setxattr(in("shared"), "system.posix_acl_default", acl, 0),
		unix.Setxattr(in("shared"), "user.of-a-directory", []byte("value"), 0),
		os.WriteFile(in("shared/inherits"), []byte("inherits"), 0o666),
		os.WriteFile(in("listed"), []byte("listed"), 0o640),
		unix.Setxattr(in("listed"), "system.posix_acl_access", acl, 0),
		os.Mkdir(in("many"), 0o755),
	)
	for n := range 300 {
		err = errors.Join(err, os.WriteFile(in(fmt.Sprintf("many/%0200d", n)), nil, 0o600))
	}
	return errors.Join(err, makeLarge(in("large")))
}

// accessList returns this ACL in the format of setxattr(2): user::rwx user:1000:r-x group::r--
// mask::r-x other::---.
func accessList() []byte {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][3]uint32{{1, 7, ^uint32(0)}, {2, 5, 1000}, {4, 4, ^uint32(0)}, {16, 5, ^uint32(0)}, {32, 0, ^uint32(0)}} {
		b = binary.LittleEndian.AppendUint16(b, uint16(e[0]))
		b = binary.LittleEndian.AppendUint16(b, uint16(e[1]))
		b = binary.LittleEndian.AppendUint32(b, e[2])
	}
	return b
}

// makeLarge writes 40 MiB, enough to trigger a checkpoint. It then copies a range to far past the
// end of the file, overwrites some bytes and punches holes.
func makeLarge(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	b := make([]byte, 4<<20)
	for n := range 10 {
		for i := range b {
			b[i] = byte(i*(n+3) + i>>9)
		}
		if _, err := f.Write(b); err != nil {
			return err
		}
	}
	from, to := int64(3_000_001), int64(1<<33)
	_, err = unix.CopyFileRange(int(f.Fd()), &from, int(f.Fd()), &to, 300_000, 0)
	for at := int64(1000); at < 40<<20; at += 7_777_777 {
		_, writeErr := f.WriteAt([]byte("written over"), at)
		err = errors.Join(err, writeErr, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at+2_000_000, 1_234_567))
	}
	return errors.Join(err, f.Close())
}

// streamSome is like streamFiles, but stops after 40 files.
func streamSome(args []string) error {
	for n := range 40 {
		if err := os.WriteFile(filepath.Join(args[0], fmt.Sprint("s", n)), streamed(n), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// inventory is like describe, but also prints device numbers, the extended attributes of all file
// types, and the data ranges of files.
func inventory(args []string) error {
	return filepath.WalkDir(args[0], func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return err
		}
		attrs, err := allXattrs(path)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		what := ""
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFLNK:
			what, err = os.Readlink(path)
		case unix.S_IFREG:
			what, err = data(path)
		}
		fmt.Printf("%q ino=%d mode=%o dev=%x nlink=%d owner=%d:%d size=%d blocks=%d atime=%d.%09d mtime=%d.%09d ctime=%d.%09d %s %s\n",
			strings.TrimPrefix(path, args[0]), st.Ino, st.Mode, st.Rdev, st.Nlink, st.Uid, st.Gid, st.Size, st.Blocks,
			st.Atim.Sec, st.Atim.Nsec, st.Mtim.Sec, st.Mtim.Nsec, st.Ctim.Sec, st.Ctim.Nsec, attrs, what)
		return err
	})
}

func allXattrs(path string) (string, error) {
	b := make([]byte, 64<<10)
	n, err := unix.Llistxattr(path, b)
	if err != nil {
		return "", err
	}
	var all []string
	for name := range strings.SplitSeq(string(b[:n]), "\x00") {
		if name == "" {
			continue
		}
		value := make([]byte, 64<<10)
		n, err := unix.Lgetxattr(path, name, value)
		if err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		all = append(all, fmt.Sprintf("%s=%.8x", name, sha256.Sum256(value[:n])))
	}
	slices.Sort(all)
	return strings.Join(all, " "), nil
}

// data returns the checksum and the offsets of a file's data ranges.
func data(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum, ranges := sha256.New(), ""
	for at := int64(0); ; {
		from, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return fmt.Sprintf("%x in%s", sum.Sum(nil), ranges), nil
		}
		if err != nil {
			return "", err
		}
		if at, err = f.Seek(from, unix.SEEK_HOLE); err != nil {
			return "", err
		}
		b := make([]byte, at-from)
		if _, err := f.ReadAt(b, from); err != nil {
			return "", err
		}
		sum.Write(b)
		ranges += fmt.Sprintf(" %d-%d", from, at)
	}
}

// useOperations is a worker that uses each kind of change once in an empty directory, and the
// queries that inventory does not use.
func useOperations(args []string) error {
	if err := os.Chdir(args[0]); err != nil {
		return err
	}
	fd, err := unix.Open(".", unix.O_TMPFILE|unix.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	from, to := int64(1), int64(1<<33)
	_, errWrite := unix.Write(fd, []byte(strings.Repeat("content", 100_000)))
	_, errCopy := unix.CopyFileRange(fd, &from, fd, &to, 10_000, 0)
	return errors.Join(errWrite, errCopy,
		unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 5000, 100_000),
		unix.Linkat(fd, "", unix.AT_FDCWD, "first", unix.AT_EMPTY_PATH),
		unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &unix.Flock_t{Type: unix.F_WRLCK}),
		unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}),
		unix.Fstatfs(fd, &unix.Statfs_t{}), unix.Fsync(fd), unix.Close(fd),
		os.Link("first", "second"), unix.Unlink("first"), os.Rename("second", "renamed"),
		os.Symlink("renamed", "symlink"), os.Mkdir("directory", 0o750), os.Mkdir("removed", 0o700), unix.Rmdir("removed"),
		unix.Mknod("character", unix.S_IFCHR|0o640, int(unix.Mkdev(1, 3))),
		os.Chown("renamed", 1000, 2000), os.Chmod("renamed", 0o654),
		unix.Setxattr("directory", "system.posix_acl_default", accessList(), 0),
		unix.Setxattr("renamed", "user.kept", []byte("value"), 0),
		unix.Setxattr("renamed", "user.removed", nil, 0), unix.Removexattr("renamed", "user.removed"),
	)
}
