package replication_test

import (
	"crypto/rand"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication"
)

// If a member of a larger group could be opened without peers, it would commit on its own and lose
// the membership at its next checkpoint.
func TestGroupMemberNeedsPeersConfig(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.stop()
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", 4<<20, rand.Reader)
	require.NoError(t, err)
	log := slog.New(slog.DiscardHandler)
	disk, err := replication.OpenDisk(replication.Config{FS: n.fs, Rand: rand.Reader, Logger: log}, dir)
	require.NoError(t, err)
	defer disk.Close()
	r, err := dir.OpenReplica(1)
	require.NoError(t, err)
	defer r.Close()
	_, err = disk.OpenGroup(replication.GroupConfig{Replica: r, Keys: n.keys, Logger: log})
	require.ErrorIs(t, err, replication.ErrNeedsPeers)
	require.NotEmpty(t, r.GroupState().Members)
}
