package growth

import (
	"strconv"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// tree creates a directory with about n files. Half of them are in it, and the others in four such trees.
func (v *volume) tree(parent meta.Ino, name string, n int) {
	create := func(parent meta.Ino, name string, mode uint32) meta.Ino {
		require.NoError(v.t, v.Admit())
		a, err := v.Create(&cachefs.Caller{}, parent, name, cachefs.Node{Mode: mode | 0o700})
		require.NoError(v.t, err)
		return a.Ino
	}
	dir := create(parent, name, syscall.S_IFDIR)
	if n > 100 {
		n /= 2
		for i := range 4 {
			v.tree(dir, "dir"+strconv.Itoa(i), n/4)
		}
	}
	for i := range n {
		create(dir, strconv.Itoa(i), syscall.S_IFREG)
	}
}

// removeAll removes a tree as rm -r does. It lists each directory in pages.
func (v *volume) removeAll(parent meta.Ino, name string) {
	a, err := v.Lookup(parent, name)
	require.NoError(v.t, err)
	defer v.Forget(a.Ino, 1)
	remove := v.Unlink
	for after := uint64(0); a.Mode&syscall.S_IFMT == syscall.S_IFDIR; {
		var page []string
		require.NoError(v.t, v.ReadDir(a.Ino, after, func(e meta.CookieEntry) bool {
			if after = e.Cookie; e.Name != "." && e.Name != ".." {
				page = append(page, e.Name)
			}
			return len(page) < 100
		}))
		if remove = v.Rmdir; len(page) == 0 {
			break
		}
		for _, child := range page {
			v.removeAll(a.Ino, child)
		}
	}
	require.NoError(v.t, v.Admit())
	require.NoError(v.t, remove(&cachefs.Caller{}, parent, name))
}
