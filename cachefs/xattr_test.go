package cachefs

import (
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// TestXattrListIsBounded checks that SetXattr rejects an attribute that would push the list of
// names past the kernel's 64 KiB limit, which would make all attributes unlistable.
func TestXattrListIsBounded(t *testing.T) {
	fs, log := newFS(t, 1<<20)
	a, err := fs.Create(&Caller{}, meta.Root, "f", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	name := func(i int) string { return fmt.Sprintf("user.%04d", i) + strings.Repeat("x", 255-9) }
	for i := range 256 { // each name takes 256 bytes in the list
		require.NoError(t, fs.SetXattr(&Caller{}, a.Ino, name(i), []byte("v"), 0))
	}
	n := len(log.appended)
	require.ErrorIs(t, fs.SetXattr(&Caller{}, a.Ino, "user.a", nil, 0), syscall.ENOSPC)
	require.Len(t, log.appended, n)
	require.NoError(t, fs.SetXattr(&Caller{}, a.Ino, name(7), []byte("another value"), 0))
	require.NoError(t, fs.RemoveXattr(&Caller{}, a.Ino, name(8)))
	require.NoError(t, fs.SetXattr(&Caller{}, a.Ino, "user.a", nil, 0))
	names, err := fs.ListXattr(a.Ino)
	require.NoError(t, err)
	require.Len(t, names, 256)
}

// TestNoSELinux checks that a missing SELinux label is reported as unsupported, and that a label
// that was set explicitly can be read.
func TestNoSELinux(t *testing.T) {
	fs, _ := newFS(t, 1<<20)
	_, err := fs.GetXattr(meta.Root, "security.selinux")
	require.ErrorIs(t, err, syscall.EOPNOTSUPP)
	_, err = fs.GetXattr(meta.Root, "security.capability")
	require.ErrorIs(t, err, syscall.ENODATA)
	require.NoError(t, fs.SetXattr(&Caller{}, meta.Root, "security.selinux", []byte("label"), 0))
	b, err := fs.GetXattr(meta.Root, "security.selinux")
	require.NoError(t, err)
	require.Equal(t, "label", string(b))
}

func TestXattrsAreChargedToTheVolume(t *testing.T) {
	const size, name = 10_000, "user.a"
	fs, _ := newFS(t, size)
	dir, err := fs.Create(&Caller{}, meta.Root, "dir", Node{Mode: syscall.S_IFDIR | 0o755})
	require.NoError(t, err)
	set := func(name string, value []byte) error { return fs.SetXattr(&Caller{}, dir.Ino, name, value, 0) }
	require.ErrorIs(t, set(name, make([]byte, size)), syscall.ENOSPC)
	require.NoError(t, set(name, make([]byte, size-len(name))))
	require.NoError(t, set(name, make([]byte, size-len(name))), "a replacement needs no more space")
	require.EqualValues(t, size, fs.Used())
	_, err = fs.Write(&Caller{}, largeFile(t, fs, "file", 0), 0, []byte("x"), false)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.NoError(t, fs.RemoveXattr(&Caller{}, dir.Ino, name))
	require.Zero(t, fs.Used())

	acl := forUser5(7).Append(nil)
	require.NoError(t, set(meta.XattrDefaultACL, acl))
	before := fs.Used()
	file, err := fs.Create(&Caller{}, dir.Ino, "inherits", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	require.EqualValues(t, len(meta.XattrAccessACL)+len(acl), fs.Used()-before)
	require.NoError(t, fs.Unlink(&Caller{}, dir.Ino, "inherits"))
	require.NoError(t, fs.removeOrphan(file.Ino))
	require.Equal(t, before, fs.Used())
	names, err := fs.ListXattr(meta.Root)
	require.NoError(t, err)
	require.Empty(t, names)
}

// TestXattrsWithoutASumAreCounted changes attributes on both sides of the count's cursor.
func TestXattrsWithoutASumAreCounted(t *testing.T) {
	const files, each = 100, uint64(len("user.a") + MaxXattr)
	first, log := openSlow(t, false)
	var inos []meta.Ino
	for i := range files {
		inos = append(inos, largeFile(t, first, fmt.Sprint(i), 0))
		require.NoError(t, first.SetXattr(&Caller{}, inos[i], "user.a", make([]byte, MaxXattr), 0))
	}
	log.apply(len(log.pending))
	key := string(meta.XattrKey(meta.Root, meta.XattrBytes))
	_, err := decodeRuns(log.values[key])
	require.NoError(t, err, "an owner that does not maintain the sum must take it for a reservation")
	delete(log.values, key)

	fs := unopened(Config{Log: log, State: log, Epoch: 2, Incarnation: 2, Size: 1 << 30, Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	fs.fetches, fs.counters = t.Context(), first.counters
	require.NoError(t, fs.loadXattrSpace())
	require.Less(t, fs.Used(), files*each/2, "the count delays the mount")
	for _, ino := range []meta.Ino{inos[0], inos[files-1]} {
		require.NoError(t, fs.RemoveXattr(&Caller{}, ino, "user.a"))
	}
	fs.finishXattrCount()
	require.Equal(t, (files-2)*each, fs.Used())
	log.apply(len(log.pending))
	require.Equal(t, meta.EncodeXattrBytes(fs.Used()), log.values[key])
}
