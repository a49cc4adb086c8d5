package transfer

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/sampletree"
)

func newTransfer(t *testing.T) *Transfer {
	if os.Geteuid() != 0 {
		t.Skip("setting owners needs root")
	}
	source := t.TempDir()
	require.NoError(t, sampletree.Create(source))
	return &Transfer{Source: source, Target: newTarget(t), ID: "a"}
}

// newTarget prefers a directory in memory, because a copy syncs the whole file system of its target.
func newTarget(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "transfer-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	if unix.Setxattr(dir, "user.probe", nil, 0) != nil || unix.Removexattr(dir, "user.probe") != nil { // before Linux 6.6
		return t.TempDir()
	}
	return dir
}

func (t *Transfer) again() *Transfer { return &Transfer{Source: t.Source, Target: t.Target, ID: t.ID} }

func describe(t *testing.T, root string) string {
	text, err := sampletree.Describe(root)
	require.NoError(t, err)
	return text
}

// countdown is a context that is canceled after it has been checked a number of times.
type countdown struct {
	context.Context
	left int
}

func (c *countdown) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}

func TestCopyResumesAtEveryPoint(t *testing.T) {
	c := newTransfer(t)
	want := describe(t, c.Source)
	for checks := 0; ; checks++ {
		require.NoError(t, os.RemoveAll(c.Target))
		c.Target = newTarget(t)
		require.NoError(t, os.Mkdir(filepath.Join(c.Target, "lost+found"), 0o700))
		err := c.again().Copy(&countdown{t.Context(), checks})
		if err != nil {
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, c.again().Compare(t.Context()), ErrDiffers)
		}
		require.NoError(t, c.again().Copy(t.Context()))
		require.NoError(t, c.again().Compare(t.Context()))
		require.Equal(t, want, describe(t, c.Target))
		if err == nil {
			require.Greater(t, checks, 20)
			break
		}
	}
	require.Equal(t, want, describe(t, c.Source))
}

// After a power failure, a file can have its final size and times, but not its content.
func TestResumedCopyChecksContent(t *testing.T) {
	c := newTransfer(t)
	require.NoError(t, c.Copy(t.Context()))
	require.Regexp(t, `^(\S+ MiB) of \S+ MiB, 1\d of 1\d files$`, c.Progress())
	require.NoError(t, os.WriteFile(c.marker(), nil, 0o600))
	change(t, c, "printf X | dd of=owned/linked conv=notrunc; touch -r $SOURCE/owned/linked owned/linked")
	require.NoError(t, c.again().Copy(t.Context()))
	require.Equal(t, describe(t, c.Source), describe(t, c.Target))
}

func change(t *testing.T, c *Transfer, script string) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = c.Target, append(os.Environ(), "SOURCE="+c.Source)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestCompareFindsEveryDifference(t *testing.T) {
	const keepTime = "; touch -h -r $SOURCE/$f $f"
	for want, script := range map[string]string{
		`"large" has other content`:     "f=large; printf X | dd of=$f bs=1 seek=2000000 conv=notrunc" + keepTime,
		`"sparse" has other content`:    "f=sparse; printf X | dd of=$f bs=1 seek=4000000 conv=notrunc" + keepTime,
		`"hole" has 1 bytes`:            "f=hole; truncate -s 1 $f" + keepTime,
		`"large" belongs to 1:`:         "chown 1 large",
		`"." has mode`:                  "chmod 711 .",
		`has another modification time`: "touch large",
		`has other hard links`:          "cp -a link copy; mv copy link",
		`"symlink" points to`:           "f=symlink; ln -sfn x $f; chown -h 7:8 $f" + keepTime,
		`"fifo" is missing`:             "rm fifo",
		`"extra" is not in the source`:  "touch extra",
		`has other ACLs`:                "",
	} {
		c := newTransfer(t)
		require.NoError(t, c.Copy(t.Context()))
		if change(t, c, script); script == "" {
			require.NoError(t, unix.Removexattr(filepath.Join(c.Target, "shared"), "system.posix_acl_default"))
		}
		err := c.again().Compare(t.Context())
		require.ErrorIs(t, err, ErrDiffers, want)
		require.ErrorContains(t, err, want)
	}
}

func TestOtherFilesAreNeverReplaced(t *testing.T) {
	c := newTransfer(t)
	change(t, c, "echo precious > large; touch .remora-partial-copy-b")
	before := describe(t, c.Target)
	require.ErrorIs(t, c.Copy(t.Context()), ErrNotEmpty)
	require.Equal(t, before, describe(t, c.Target))
}

func TestTargetTooSmall(t *testing.T) {
	c := newTransfer(t)
	if err := unix.Mount("tmpfs", c.Target, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("cannot mount:", err)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(c.Target, 0)) })
	require.ErrorIs(t, c.Copy(t.Context()), ErrTooSmall)
	names, err := os.ReadDir(c.Target)
	require.NoError(t, err)
	require.Empty(t, names)
}

// The estimate counts neither inodes nor the blocks that other writers take.
func TestTargetFillsUpLater(t *testing.T) {
	c := newTransfer(t)
	if err := unix.Mount("tmpfs", c.Target, "tmpfs", 0, "nr_inodes=4"); err != nil {
		t.Skip("cannot mount:", err)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(c.Target, 0)) })
	err := c.Copy(t.Context())
	require.ErrorIs(t, err, unix.ENOSPC)
	require.Equal(t, ExitTooSmall, ExitStatus(err))
	require.Equal(t, ExitTooSmall, ExitStatus(pathError("write", "file", unix.EDQUOT)))
}

func TestDevice(t *testing.T) {
	c := &Transfer{Source: filepath.Join(t.TempDir(), "source"), Target: filepath.Join(t.TempDir(), "target")}
	content := append(make([]byte, 4*chunkSize), bytes.Repeat([]byte("data"), 1000)...)
	require.NoError(t, os.WriteFile(c.Source, content, 0o600))
	require.NoError(t, os.WriteFile(c.Target, []byte("old data"), 0o600))
	require.ErrorIs(t, c.again().Copy(t.Context()), ErrTooSmall)

	require.NoError(t, os.Truncate(c.Target, 8*chunkSize))
	require.ErrorIs(t, c.again().Copy(&countdown{t.Context(), 4}), context.Canceled)
	require.ErrorIs(t, c.again().Compare(t.Context()), ErrDiffers)
	require.NoError(t, c.again().Copy(t.Context()))
	require.NoError(t, c.again().Compare(t.Context()))
	copied, err := os.ReadFile(c.Target)
	require.NoError(t, err)
	require.True(t, bytes.HasPrefix(copied, content))
	target, err := lstat(c.Target)
	require.NoError(t, err)
	require.Less(t, target.allocated(), int64(2*chunkSize), "zeros were written")
}
