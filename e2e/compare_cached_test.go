package e2e

import (
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// listed describes each entry that getdents returns for a directory: its name, its type, and whether
// its inode number is the one that lstat reports.
func (c *comparer) listed(name string) []string {
	fd := must(unix.Open(c.in(name), unix.O_RDONLY|unix.O_DIRECTORY, 0))
	defer unix.Close(fd)
	var entries []string
	buf := make([]byte, 4096)
	for n := must(unix.Getdents(fd, buf)); n > 0; n = must(unix.Getdents(fd, buf)) {
		for b := buf[:n]; len(b) > 0; b = b[binary.NativeEndian.Uint16(b[16:]):] { // linux_dirent64
			entry := unix.ByteSliceToString(b[19:])
			var st unix.Stat_t
			mustDo(unix.Fstatat(fd, entry, &st, unix.AT_SYMLINK_NOFOLLOW))
			entries = append(entries, fmt.Sprint(entry, " ", b[18], " ", st.Ino == binary.NativeEndian.Uint64(b)))
		}
	}
	slices.Sort(entries)
	return entries
}

// listings lists directories before and after renames, so that the kernel has cached them.
func (c *comparer) listings() {
	for _, dir := range []string{"a/moved", "a/one", "b/other", "b/replaced"} {
		mustDo(os.MkdirAll(c.in(dir), 0o755))
	}
	c.file("a/file", nil)
	mustDo(unix.Symlink("target", c.in("b/link")))
	for _, r := range []struct {
		from, to string
		flags    uint
	}{
		{"a/file", "a/renamed", 0}, {"a/moved", "b/moved", 0}, {"a/one", "b/other", unix.RENAME_EXCHANGE},
		{"a/renamed", "b/link", unix.RENAME_EXCHANGE}, {"a/one", "b/replaced", 0}, {"b/moved", "a/renamed", unix.RENAME_EXCHANGE},
		{"b/link", "a/link", unix.RENAME_WHITEOUT},
	} {
		c.report("rename "+r.from, unix.Renameat2(unix.AT_FDCWD, c.in(r.from), unix.AT_FDCWD, c.in(r.to), r.flags))
		for _, parent := range []string{"a", "b"} {
			c.report(parent, c.listed(parent))
			for _, e := range must(os.ReadDir(c.in(parent))) {
				if e.IsDir() {
					c.report(e.Name(), c.listed(parent+"/"+e.Name()))
				}
			}
		}
	}
}

// reserved reports the blocks of a file while its space is reserved, truncated, punched and zeroed.
// The file has few extents, so ext4 needs no block for them.
func (c *comparer) reserved() {
	const k, keep = 4096, unix.FALLOC_FL_KEEP_SIZE
	fd := c.file("log", nil)
	after := func(what string, err error) {
		var st unix.Stat_t
		mustDo(unix.Fstat(fd, &st))
		c.report(what, err, st.Size, st.Blocks)
	}
	after("reserve", unix.Fallocate(fd, keep, 0, 40*k))
	after("grow", unix.Ftruncate(fd, 10*k+5))
	after("punch past the end", unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|keep, 20*k, 5*k))
	after("punch across the end", unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|keep, 8*k+1, 100*k))
	after("same size", unix.Ftruncate(fd, 10*k+5))
	after("zero", unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, 0, 12*k))
	after("zero past the end", unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE|keep, 12*k, 2*k+1))
	after("shrink", unix.Ftruncate(fd, 3*k+1))
}

// trusted lists extended attributes with and without CAP_SYS_ADMIN.
func (c *comparer) trusted() {
	fd := c.file("f", nil)
	mustDo(unix.Fsetxattr(fd, "trusted.note", []byte("1"), 0))
	mustDo(unix.Fsetxattr(fd, "user.note", []byte("2"), 0))
	list := func(who string) {
		b := make([]byte, 100)
		names := strings.Split(string(b[:must(unix.Flistxattr(fd, b))]), "\x00")
		slices.Sort(names)
		c.report(who, names, must(unix.Flistxattr(fd, nil)))
	}
	list("with CAP_SYS_ADMIN")
	runtime.LockOSThread() // capabilities belong to a thread
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	mustDo(unix.Capget(&header, &sets[0]))
	sets[0].Effective &^= 1 << unix.CAP_SYS_ADMIN
	mustDo(unix.Capset(&header, &sets[0]))
	list("without it")
}

// endlessListings replaces each file that a listing returns with a new one under another name, as
// gzip does, while other listings of the directory are completed or abandoned.
func (c *comparer) endlessListings() {
	const files = 600
	for _, others := range []int{0, 1, -1} { // the entries that another listing reads; -1 means all
		dir := c.in(fmt.Sprint("others", others))
		mustDo(os.Mkdir(dir, 0o755))
		for n := range files {
			mustDo(unix.Mknod(fmt.Sprint(dir, "/old", n), unix.S_IFREG|0o600, 0))
		}
		listing, seen, old := must(os.Open(dir)), 0, 0
		for names, err := listing.Readdirnames(1); err == nil && seen < 6*files; names, err = listing.Readdirnames(1) {
			if seen++; strings.HasPrefix(names[0], "old") {
				old++
			}
			mustDo(unix.Mknod(fmt.Sprint(dir, "/new", seen), unix.S_IFREG|0o600, 0))
			mustDo(os.Remove(dir + "/" + names[0]))
			if others != 0 && seen%100 == 0 {
				other := must(os.Open(dir))
				if n := len(must(other.Readdirnames(others))); others < 0 && n != files {
					c.report("another listing is incomplete", n)
				}
				mustDo(other.Close())
			}
		}
		c.report("listing", others, old, seen < 6*files, len(must(os.ReadDir(dir))))
	}
}
