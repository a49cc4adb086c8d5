package check_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
)

// TestTornSuperblock checks that a superblock torn by a power cut during a checkpoint is not a
// finding.
func TestTornSuperblock(t *testing.T) {
	s := makeSpecimen(t, rand.New(rand.NewPCG(1, 1)), true)
	path := filepath.Join(s.h.ReplicaDir(), "superblock")
	dir, err := diskdir.Open(s.fs, s.h.DiskDir(), "tenant", s.segment, nil)
	require.NoError(t, err)
	replica, err := dir.OpenReplica(s.h.ReplicaID())
	require.NoError(t, err)
	var versions [][]byte
	for n := range uint64(3) { // a long list of terms makes each copy longer than a sector
		state := diskdir.GroupState{Terms: slices.Repeat([][2]uint64{{1000 + n, 1000 + n}}, 50)}
		require.NoError(t, replica.SaveGroupCheckpoint(replica.Checkpoint(), replica.JournalFrom(), state))
		versions = append(versions, read(t, s.fs, path))
	}
	require.NoError(t, replica.Close())
	require.NoError(t, dir.Close())

	for _, order := range [][2]int{{1, 2}, {2, 1}} {
		torn := slices.Clone(versions[order[0]])
		for _, first := range []int{0, 4096} {
			copy(torn[first:first+512], versions[order[1]][first:])
		}
		write(t, s.fs, path, torn)
		report := requireClean(t, s.fs, s.h.Root())
		require.Contains(t, fmt.Sprint(report.Notes), "as after a crash during a checkpoint")
	}
}

// TestLostHeaderCopy checks that a segment whose header copy was lost in a power cut is not a
// finding.
func TestLostHeaderCopy(t *testing.T) {
	s := makeSpecimen(t, rand.New(rand.NewPCG(1, 1)), true)
	for _, path := range s.files["journal"] {
		f, err := s.fs.OpenReadWrite(path, disk.Category)
		require.NoError(t, err)
		_, err = f.WriteAt(make([]byte, 4096), s.segment-4096)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	require.Contains(t, fmt.Sprint(requireClean(t, s.fs, s.h.Root()).Notes), "header is incomplete")
}
