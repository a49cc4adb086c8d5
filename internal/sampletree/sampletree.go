// Package sampletree creates and describes a directory tree with everything that a copy can lose. It
// is for tests, and shares no code with the copy that they check.
package sampletree

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// acl returns the extended attribute for user::rwx, user:UID:r-x, group::r-x, mask::r-x and other::---.
func acl(uid uint32) []byte {
	const none = 1<<32 - 1
	b := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][2]uint32{{0x01 | 7<<16, none}, {0x02 | 5<<16, uid}, {0x04 | 5<<16, none}, {0x10 | 5<<16, none}, {0x20, none}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]), e[1])
	}
	return b
}

// Create fills an existing directory. It needs root.
func Create(root string) error {
	at := func(name string) string { return filepath.Join(root, name) }
	file := func(name string, content []byte) error { return os.WriteFile(at(name), content, 0o644) }
	netRaw := append([]byte{1, 0, 0, 2, 0, 0x20}, make([]byte, 14)...) // the file capability cap_net_raw=ep
	const oddName = "a \"name\"\nwith \xff"
	return errors.Join(
		os.Mkdir(at("owned"), 0o700), os.Mkdir(at("shared"), 0o755), os.Mkdir(at("empty"), 0o500),
		file("large", bytes.Repeat([]byte("0123456789abcdefg"), 160_000)), file(oddName, nil),
		file("owned/linked", []byte("linked")), os.Link(at("owned/linked"), at("link")), os.Link(at("link"), at("shared/link")),
		file("hole", nil), os.Truncate(at("hole"), 2<<20), createSparse(at("sparse")),
		os.Symlink("/does/not/exist", at("symlink")), unix.Mkfifo(at("fifo"), 0o640),
		unix.Mknod(at("device"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))),
		file("program", []byte("#!")), file("shared/without-acl", []byte("older than the default ACL")),
		os.Chown(at("owned"), 1234, 5678), os.Chown(at("link"), 70000, 80000), os.Lchown(at("symlink"), 7, 8),
		os.Chown(at("program"), 5, 6), unix.Chmod(at("program"), 0o6755), unix.Chmod(at("shared"), 0o3775),
		unix.Setxattr(at("program"), "security.capability", netRaw, 0),
		unix.Setxattr(at("link"), "user.binary", []byte{0, 1, 255}, 0), unix.Setxattr(at("owned"), "user.empty", nil, 0),
		unix.Setxattr(at("link"), "system.posix_acl_access", acl(4321), 0),
		unix.Setxattr(at("shared"), "system.posix_acl_default", acl(999), 0),
		os.Chtimes(at("large"), time.Time{}, time.Unix(1e9, 123456789)),
		os.Chown(root, 1000, 2000), unix.Chmod(root, 0o2775))
}

func createSparse(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, errStart := f.WriteAt([]byte("start"), 0)
	_, errMiddle := f.WriteAt([]byte("middle"), 2<<20)
	return errors.Join(errStart, errMiddle, f.Truncate(4<<20), f.Close())
}

// Describe returns a line for each file in a directory, except lost+found. Equal trees on different file
// systems have equal descriptions.
func Describe(root string) (string, error) {
	var out strings.Builder
	firstPath := map[uint64]string{}
	err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		name := "." + strings.TrimPrefix(path, root)
		if err != nil || name == "./lost+found" {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		if firstPath[st.Ino] == "" {
			firstPath[st.Ino] = name
		}
		fmt.Fprintf(&out, "%q %v %d:%d mtime=%d rdev=%d same-as=%q", name, info.Mode(), st.Uid, st.Gid, info.ModTime().UnixNano(),
			st.Rdev, firstPath[st.Ino])
		var content []byte
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
			fmt.Fprintf(&out, " sha256=%.8x sparse=%t", sha256.Sum256(content), st.Blocks*512+1<<20 < st.Size)
		} else if to, err := os.Readlink(path); err == nil {
			fmt.Fprintf(&out, " to=%q", to)
		}
		xattrs, errXattrs := describeXattrs(path)
		fmt.Fprintln(&out, xattrs)
		return errors.Join(err, errXattrs)
	})
	return out.String(), err
}

func describeXattrs(path string) (text string, _ error) {
	buffer := make([]byte, 4096)
	n, err := unix.Llistxattr(path, buffer)
	if err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(strings.SplitSeq(string(buffer[:n]), "\x00")) {
		if name == "" || name == "security.selinux" {
			continue
		}
		if n, err = unix.Lgetxattr(path, name, buffer); err != nil {
			return "", err
		}
		text += fmt.Sprintf(" %s=%x", name, buffer[:n])
	}
	return text, nil
}
