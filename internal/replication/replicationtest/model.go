package replicationtest

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sort"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
)

// model is a minimal in-memory file system that defines the expected state of a volume.
type model struct {
	nodes map[string]*modelNode // by path; the root is ""
}

type modelNode struct {
	id     int // shared by hard links
	mode   uint32
	data   []byte // shared by clones of the model; see grow
	target string
	xattrs map[string]string

	content string // cached description of data
	changes int    // number of content changes, even if they left the same bytes
	written [2]int // range of the last write; reset by operations that create holes
	appends int    // how many of the next steps append a block to the file
}

func newModel() *model {
	return &model{nodes: map[string]*modelNode{"": {mode: syscall.S_IFDIR | 0o777}}}
}

func (m *model) dirs() []string {
	var ds []string
	for p, n := range m.nodes {
		if n.mode&syscall.S_IFMT == syscall.S_IFDIR {
			ds = append(ds, p)
		}
	}
	sort.Strings(ds)
	return ds
}

func (m *model) files() []string {
	var fs []string
	for p, n := range m.nodes {
		if n.mode&syscall.S_IFMT == syscall.S_IFREG {
			fs = append(fs, p)
		}
	}
	sort.Strings(fs)
	return fs
}

func (m *model) links(n *modelNode) (k int) {
	for _, o := range m.nodes {
		if o == n {
			k++
		}
	}
	return k
}

func (m *model) empty(dir string) bool {
	for p := range m.nodes {
		if strings.HasPrefix(p, dir+"/") {
			return false
		}
	}
	return true
}

// move renames a path and everything below it.
func (m *model) move(from, to string) {
	moved := map[string]*modelNode{}
	for p, n := range m.nodes {
		if p == from || strings.HasPrefix(p, from+"/") {
			moved[to+p[len(from):]] = n
			delete(m.nodes, p)
		}
	}
	delete(m.nodes, to)
	maps.Copy(m.nodes, moved)
}

// String describes the whole state. Two states are equal if their descriptions are equal.
func (m *model) String() string { return m.without(nil) }

// without describes the state as it appears if reading the given files fails with EIO.
func (m *model) without(unreadable map[string]bool) string {
	var b strings.Builder
	for _, p := range slices.Sorted(maps.Keys(m.nodes)) {
		n := m.nodes[p]
		if n.content == "" {
			n.content = content(n.data, false)
		}
		c := n.content
		if unreadable[p] {
			c = content(n.data, true)
		}
		describe(&b, p, n.mode, m.links(n), c, n.target, n.xattrs)
	}
	return b.String()
}

// content describes the content of a file by its size and checksum.
func content(data []byte, unreadable bool) string {
	return summary(uint64(len(data)), crc32.Checksum(data, castagnoli), unreadable)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func summary(size uint64, sum uint32, unreadable bool) string {
	if unreadable {
		return fmt.Sprintf("size=%d EIO", size)
	}
	return fmt.Sprintf("size=%d sum=%08x", size, sum)
}

func describe(b *strings.Builder, path string, mode uint32, links int, content, target string, xattrs map[string]string) {
	fmt.Fprintf(b, "%s %o", path, mode)
	if mode&syscall.S_IFMT == syscall.S_IFREG {
		fmt.Fprintf(b, " links=%d %s", links, content)
	}
	if target != "" {
		fmt.Fprintf(b, " -> %s", target)
	}
	for _, k := range slices.Sorted(maps.Keys(xattrs)) {
		fmt.Fprintf(b, " %s=%s", k, printable(k, xattrs[k]))
	}
	b.WriteByte('\n')
}

// printable formats the value of an extended attribute as text.
func printable(name, value string) string {
	if strings.HasPrefix(name, "system.") {
		return fmt.Sprintf("%x", value)
	}
	return value
}

// DescribeFS reads a whole volume and describes it in the same format as the model.
func DescribeFS(t testing.TB, fs *cachefs.FS) string {
	s, unreadable := describeFS(t, fs)
	require.Empty(t, unreadable, "files that cannot be read")
	return s
}

// describeFS is like DescribeFS, but tolerates files with corrupt content and returns their paths.
func describeFS(t testing.TB, fs *cachefs.FS) (string, map[string]bool) {
	lines, unreadable := map[string]string{}, map[string]bool{}
	buf := make([]byte, readSize)
	var walk func(path string, ino meta.Ino)
	walk = func(path string, ino meta.Ino) {
		a, err := fs.Attr(ino)
		require.NoError(t, err, path)
		var b strings.Builder
		sum := crc32.New(castagnoli)
		var target []byte
		switch a.Mode & syscall.S_IFMT {
		case syscall.S_IFREG:
			if err = copyFile(sum, fs, ino, a.Size, buf); err != nil {
				require.ErrorIs(t, err, store.ErrCorrupt, path)
				unreadable[path] = true
			}
		case syscall.S_IFLNK:
			target, err = fs.Readlink(ino)
			require.NoError(t, err)
		}
		xattrs := map[string]string{}
		names, err := fs.ListXattr(ino)
		require.NoError(t, err)
		for _, name := range names {
			v, err := fs.GetXattr(ino, name)
			require.NoError(t, err)
			xattrs[name] = string(v)
		}
		describe(&b, path, a.Mode, int(a.Nlink), summary(a.Size, sum.Sum32(), unreadable[path]), string(target), xattrs)
		lines[path] = b.String()
		if a.Mode&syscall.S_IFMT != syscall.S_IFDIR {
			return
		}
		entries := list(t, fs, ino)
		require.EqualValues(t, len(entries), a.Size, "entries of %q", path)
		for _, e := range entries {
			found, err := fs.Lookup(ino, e.Name)
			require.NoError(t, err)
			require.Equal(t, e.Ino, found.Ino)
			walk(path+"/"+e.Name, e.Ino)
		}
	}
	walk("", meta.Root)
	var b strings.Builder
	for _, p := range slices.Sorted(maps.Keys(lines)) {
		b.WriteString(lines[p])
	}
	return b.String(), unreadable
}

func list(t testing.TB, fs *cachefs.FS, ino meta.Ino) []meta.CookieEntry {
	var es []meta.CookieEntry
	after := uint64(0)
	for {
		n := 0
		require.NoError(t, fs.ReadDir(ino, after, func(e meta.CookieEntry) bool {
			if n == 3 { // use small pages to exercise readdir cookies
				return false
			}
			n++
			after = e.Cookie
			if e.Name != "." && e.Name != ".." {
				es = append(es, e)
			}
			return true
		}))
		if n == 0 {
			return es
		}
	}
}

// readSize is not a multiple of the block size, so that most reads are unaligned.
const readSize = 100_000

// readAll reads a whole file. On error, it returns zeros of the file's size.
func readAll(fs *cachefs.FS, ino meta.Ino, size uint64) ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, size))
	if err := copyFile(b, fs, ino, size, make([]byte, min(size, readSize))); err != nil {
		return make([]byte, size), err
	}
	return b.Bytes(), nil
}

// copyFile writes the content of a file to w, reading it through buf.
func copyFile(w io.Writer, fs *cachefs.FS, ino meta.Ino, size uint64, buf []byte) error {
	for off := uint64(0); off < size; {
		part := buf[:min(size-off, uint64(len(buf)))]
		clear(part)
		n, err := fs.Read(&cachefs.Caller{}, ino, off, part)
		if err == nil && n == 0 {
			err = io.ErrUnexpectedEOF
		}
		if err == nil {
			_, err = w.Write(part[:n])
		}
		if err != nil {
			return err
		}
		off += uint64(n)
	}
	return nil
}
