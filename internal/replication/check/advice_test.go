package check_test

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestNewerFormat checks that a replica that needs a newer binary gets no advice to restore it.
func TestNewerFormat(t *testing.T) {
	s := makeSpecimen(t, rand.New(rand.NewPCG(1, 1)), true)
	for _, dir := range []string{s.h.DiskDir(), s.h.ReplicaDir()} {
		newer, path := s.copy(), filepath.Join(dir, "superblock")
		b := read(t, newer.fs, path)
		for _, page := range [][]byte{b[:4096], b[4096:]} { // see diskdir/FORMAT.md
			page[8] = 99
			table, body := crc32.MakeTable(crc32.Castagnoli), page[32:][:u64(page[20:])&0xffff]
			binary.LittleEndian.PutUint32(page[28:], crc32.Update(crc32.Checksum(page[:28], table), table, body))
		}
		write(t, newer.fs, path, b)
		report := run(t, newer.fs, s.h.Root())
		require.Len(t, report.Findings, 1)
		require.Contains(t, report.Findings[0].Means, "use the version that wrote it")
		require.Empty(t, report.Advice())
	}
}

// TestAdviceForBlocks checks that only file system volumes, not block volumes, get the advice to
// search for an inode.
func TestAdviceForBlocks(t *testing.T) {
	for _, isBlock := range []bool{false, true} {
		h, caller := replicationtest.NewMemHistory(t, rand.New(rand.NewPCG(1, 1))), &cachefs.Caller{}
		a, err := h.Volume().Create(caller, meta.Root, "file", cachefs.Node{Mode: 0o100644})
		require.NoError(t, err)
		_, err = h.Volume().Write(caller, a.Ino, 0, make([]byte, 8192), false)
		require.NoError(t, err)
		if isBlock {
			require.NoError(t, h.Volume().SetXattr(caller, meta.Root, meta.XattrDisk, []byte(meta.DiskUnformatted), 0))
		}
		h.Stop()
		fs := crashImage(t, h, faultfs.Killed)
		require.NoError(t, fs.Flip(filepath.Join(h.ReplicaDir(), "arena"), 0, 0))
		report := run(t, fs, h.Root())
		require.Len(t, report.Advice(), 1)
		require.Equal(t, !isBlock, strings.Contains(report.Advice()[0], "-inum"))
	}
}
