package block

import (
	"bytes"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// firstBlock formats an image file and returns its first block.
func firstBlock(t *testing.T, fs fileSystem, mkfs func(string) error) []byte {
	t.Helper()
	if _, err := exec.LookPath("/sbin/mkfs." + fs.name); err != nil {
		t.Skip(err)
	}
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Truncate(300<<20))
	require.NoError(t, mkfs(f.Name()))
	head := make([]byte, blockSize)
	_, err = f.ReadAt(head, 0)
	require.NoError(t, err)
	return head
}

// TestXFSFeatures checks that the installed mkfs.xfs sets only features that Linux 5.10 has. If it
// fails with a new xfsprogs, turn the new default off in laterXFSOptions.
func TestXFSFeatures(t *testing.T) {
	head := firstBlock(t, xfs(), formatXFS)
	require.EqualValues(t, 0xb, binary.BigEndian.Uint32(head[xfsIncompatAt:]), "ftype, sparse, bigtime")
	require.EqualValues(t, 0xd, binary.BigEndian.Uint32(head[xfsReadOnlyAt:]), "finobt, reflink, inobtcount")
}

// TestXFSOptionsMatchTheTool checks that mkfs.xfs gets all options that it knows, and no others.
func TestXFSOptionsMatchTheTool(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\ncase $* in *parent*|*metadir*) exit 1;; esac\necho \"$*\" >\"$0.args\"\n"
	require.NoError(t, os.WriteFile(dir+"/mkfs.xfs", []byte(script), 0o700))
	t.Setenv("PATH", dir)
	require.NoError(t, formatXFS("device"))
	args, err := os.ReadFile(dir + "/mkfs.xfs.args")
	require.NoError(t, err)
	require.Contains(t, string(args), "-i nrext64=0 -i exchange=0 device")
}

// TestUnknownFeatureIsNotCorruption checks that EINVAL from mount counts as corruption only if no
// feature of an intact superblock explains it.
func TestUnknownFeatureIsNotCorruption(t *testing.T) {
	for _, c := range []struct {
		fs          fileSystem
		old, recent string // mkfs commands
	}{
		{xfs(), "mkfs.xfs -q -m crc=0", "mkfs.xfs -q -i nrext64=1"},
		{ext4(), mkfsExt4, mkfsExt4 + ",large_dir"},
	} {
		t.Run(c.fs.name, func(t *testing.T) {
			reason := func(head []byte, err error) Reason {
				return AsError(c.fs.mountError(bytes.NewReader(head), err)).Reason
			}
			require.Equal(t, Damaged, reason(firstBlock(t, c.fs, tool{command: c.old}.run), unix.EINVAL))
			require.Equal(t, Damaged, reason(make([]byte, blockSize), unix.EINVAL))
			require.Equal(t, Failed, reason(nil, unix.EINVAL), "unreadable disk")

			head := firstBlock(t, c.fs, tool{command: c.recent}.run)
			require.Equal(t, Failed, reason(head, unix.EINVAL))
			require.Equal(t, Damaged, reason(head, unix.EUCLEAN))
			head[0]++    // XFS superblock
			head[1024]++ // ext4 superblock
			require.Equal(t, Damaged, reason(head, unix.EINVAL))
		})
	}
}
