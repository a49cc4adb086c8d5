package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/snapshot"
)

func TestSnapshotDiff(t *testing.T) {
	const volume, file, directory = "tenant.data-db-0", 0o100644, 0o40755
	b, c := newBucketFixture(t), &cachefs.Caller{}
	fs := b.history.Volume()
	create := func(in meta.Ino, name string, mode uint32) meta.Ino {
		a, err := fs.Create(c, in, name, cachefs.Node{Mode: mode})
		require.NoError(t, err)
		return a.Ino
	}
	write := func(ino meta.Ino, fill string, n int) meta.Ino {
		_, err := fs.Write(c, ino, 0, []byte(strings.Repeat(fill, n)), false)
		require.NoError(t, err)
		// Reset the modification time, so that diff cannot rely on size and time.
		_, err = fs.SetAttr(c, ino, cachefs.SetAttr{Mtime: &meta.Time{}})
		require.NoError(t, err)
		return ino
	}
	store := func(name string) {
		b.cfg.SnapshotName = name
		_, err := snapshot.Create(t.Context(), b.cfg, b.history.Group(),
			func(context.Context) error { return b.history.Sync() })
		require.NoError(t, err)
	}
	dir := create(meta.Root, "dir", directory)
	large, small := write(create(dir, "large", file), "a", 9000), write(create(dir, "small", file), "a", 9)
	// Create enough metadata to fill several pages.
	for i := range 40 {
		require.NoError(t, fs.SetXattr(c, create(dir, fmt.Sprint(i), file), "user.a", make([]byte, 60000), 0))
	}
	tagged := create(meta.Root, "tagged", file)
	create(meta.Root, "was", file)
	for _, name := range []string{"same", "untagged"} {
		require.NoError(t, fs.SetXattr(c, create(meta.Root, name, directory), "user.a", nil, 0))
	}
	store("before")
	m, err := b.cfg.Catalogue().Manifest(t.Context(), 1)
	require.NoError(t, err)
	require.Greater(t, len(m.Pages), 1)
	write(large, "b", 9000)
	write(small, "b", 9)
	require.NoError(t, fs.SetXattr(c, tagged, "user.a", nil, 0))
	require.NoError(t, fs.Unlink(c, meta.Root, "was"))
	create(create(meta.Root, "was", directory), "two\nlines", file)
	require.NoError(t, fs.Rmdir(c, meta.Root, "same"))
	require.NoError(t, fs.SetXattr(c, create(meta.Root, "same", directory), "user.a", nil, 0))
	require.NoError(t, fs.Rmdir(c, meta.Root, "untagged"))
	create(meta.Root, "untagged", directory)
	store("after")

	require.Equal(t, "M /dir/large\nM /dir/small\nU /tagged\nU /untagged/\n- /was\n+ /was/\n+ \"/was/two\\nlines\"\n",
		b.succeeds("snapshot", "diff", volume+"@before", volume+"@2"))
	require.Contains(t, b.succeeds("snapshot", "diff", volume+"@2", volume+"@1", "-o", "json"),
		`{"change":"removed","path":"/was/"}`+"\n")
	require.Empty(t, b.succeeds("snapshot", "diff", volume+"@2", volume+"@after"))
	b.fails("no such snapshot: @3", "snapshot", "diff", volume+"@1", volume+"@3")
	b.fails("want two snapshots of one volume", "snapshot", "diff", volume+"@1", "other@2")
	b.fails("diff needs two snapshots", "snapshot", "diff", volume+"@1")
	require.Contains(t, b.succeeds("snapshot", "show", volume+"@before"), "@1")
	b.fails("the bucket has no snapshot named never", "snapshot", "delete", volume+"@never")
	b.fails("a volume without @N", "bucket", "mount", volume+"@1", t.TempDir())
	b.fails("want an empty directory", "bucket", "mount", volume, t.TempDir()+"/..")
}
