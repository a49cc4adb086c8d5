package cachefs

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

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
