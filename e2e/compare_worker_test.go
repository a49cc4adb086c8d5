package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// comparer makes system calls in a directory and prints their results.
type comparer struct{ dir string }

var comparisons = []struct {
	name string
	do   func(*comparer)
}{
	{"allocate", (*comparer).allocate},
	{"copy-file-range", (*comparer).copies},
	{"endless-listings", (*comparer).endlessListings},
	{"limits", (*comparer).limits},
	{"listings", (*comparer).listings},
	{"names", (*comparer).names},
	{"privileges", (*comparer).privileges},
	{"renames", (*comparer).renames},
	{"reserved", (*comparer).reserved},
	{"setuid", (*comparer).setuid},
	{"times", (*comparer).times},
	{"trusted", (*comparer).trusted},
	{"unnamed", (*comparer).unnamed},
	{"xattrs", (*comparer).xattrs},
}

// compare is a worker with the arguments PART DIR. It creates DIR and runs the comparison named
// PART there.
func compare(args []string) error {
	unix.Umask(0o022)
	if err := os.Mkdir(args[1], 0o755); err != nil {
		return err
	}
	for _, c := range comparisons {
		if c.name == args[0] {
			c.do(&comparer{args[1]})
			return nil
		}
	}
	return fmt.Errorf("no comparison %q", args[0])
}

// in returns the path of name in the comparer's directory.
func (c *comparer) in(name string) string { return filepath.Join(c.dir, name) }

// report prints one line with an operation and its results. It prints only the errno name of an
// error.
func (c *comparer) report(what string, results ...any) {
	var b strings.Builder
	for _, r := range results {
		if err, ok := r.(error); ok {
			if e, ok := errors.AsType[syscall.Errno](err); ok {
				r = unix.ErrnoName(e)
			}
		}
		fmt.Fprintf(&b, " %v", r)
	}
	fmt.Println(what + ":" + b.String())
}

// must returns v, or panics if err is not nil. It is for setup steps, whose results are not
// compared.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func mustDo(err error) {
	if err != nil {
		panic(err)
	}
}

// file creates a file with the given content and returns an open descriptor.
func (c *comparer) file(name string, content []byte) int {
	mustDo(os.WriteFile(c.in(name), content, 0o644))
	return must(unix.Open(c.in(name), unix.O_RDWR, 0))
}

// pattern returns n bytes of test data without any zero byte.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(1 + i%251)
	}
	return b
}

// state describes a file's size, content checksum and data segments.
func state(fd int) string {
	var st unix.Stat_t
	mustDo(unix.Fstat(fd, &st))
	h := sha256.New()
	var segments []string
	for off := int64(0); off < st.Size; {
		data, err := unix.Seek(fd, off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			break
		}
		hole := must(unix.Seek(fd, must(data, err), unix.SEEK_HOLE))
		segments = append(segments, fmt.Sprintf("%d-%d", data, hole))
		off = hole
	}
	buf := make([]byte, 1<<16)
	for off := int64(0); off < st.Size && off < 8<<20; {
		n := must(unix.Pread(fd, buf, off))
		h.Write(buf[:n])
		off += int64(n)
	}
	return fmt.Sprintf("size %d sum %.4x data %v", st.Size, h.Sum(nil), segments)
}
