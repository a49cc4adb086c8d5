package replication_test

import (
	"crypto/rand"
	"encoding/binary"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// quotaFS simulates a project quota: statfs on a directory reports the remaining quota, and statfs
// on a file reports the whole file system.
type quotaFS struct{ disk.FS }

func (quotaFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if filepath.Base(path) == "superblock" {
		return vfs.DiskUsage{AvailBytes: 500 << 30, TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{AvailBytes: 10 << 30, TotalBytes: 20 << 30}, nil
}

// TestFreeSpaceWithProjectQuota checks that the free space that the node needs is compared with the
// whole file system, not with the much smaller quota of the disk directory.
func TestFreeSpaceWithProjectQuota(t *testing.T) {
	fs := quotaFS{replicationtest.NewDisk(t, 1)}
	dir, err := diskdir.Open(fs, "node/disk-0", "tenant", 1<<20, rand.Reader)
	require.NoError(t, err)
	d, err := replication.OpenDisk(replication.Config{FS: fs, Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}, dir)
	require.NoError(t, err)
	defer d.Close()
	room := func(needs int64) int64 {
		d.KeepFree(needs)
		room, kept, known := d.Room()
		require.True(t, known)
		require.Greater(t, kept, needs)
		return room
	}
	require.Greater(t, room(150<<30), int64(9<<30), "the quota limits the free space")
	require.Less(t, room(495<<30), int64(5<<30), "the node's disk limits the free space")
	require.Zero(t, room(600<<30))
}

// TestOlderLeader checks that a follower sends no free space report to a leader whose heartbeats
// carry none, because an older leader would panic. The follower must also not echo context that a
// newer leader adds.
func TestOlderLeader(t *testing.T) {
	var mu sync.Mutex
	extra, responses, reported, echoed := -1, 0, 0, 0
	set := func(n int) { mu.Lock(); extra, responses, reported, echoed = n, 0, 0, 0; mu.Unlock() }
	c := newTrio(t, 1, 2, 3)
	c.mu.Lock()
	c.forge = func(l sentFrame) []byte {
		if l.kind != wire.FrameRaft {
			return l.body
		}
		var m pb.Message
		size := binary.LittleEndian.Uint32(l.body)
		require.NoError(t, m.Unmarshal(l.body[4:4+size]))
		mu.Lock()
		defer mu.Unlock()
		switch {
		case m.Type == pb.MsgHeartbeatResp:
			responses++
			reported += gauge(len(m.Context) == 8)
			echoed += gauge(len(m.Context) > 8)
			return l.body
		case m.Type != pb.MsgHeartbeat || extra < 0:
			return l.body
		case extra == 0: // an older leader sends no context
			m.Context = nil
		default: // a newer leader prepends unknown context
			m.Context = append(make([]byte, extra), m.Context...)
		}
		b, err := m.Marshal()
		require.NoError(t, err)
		return append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...)
	}
	c.mu.Unlock()
	n := c.nodes[1]
	n.own(true)
	n.file("first", 300_000)
	seen := func(ok func() bool) {
		require.Eventually(t, func() bool { mu.Lock(); defer mu.Unlock(); return responses > 20 && ok() },
			time.Minute, time.Millisecond)
	}
	seen(func() bool { return reported > 0 })
	for _, n := range []int{0, 5} {
		set(n)
		seen(func() bool { return true }) // let the responses that were already in flight pass
		set(n)
		seen(func() bool { return true })
		mu.Lock()
		echoes, room := echoed, reported
		mu.Unlock()
		require.Zero(t, echoes)
		require.Equal(t, n != 0, room > 0, "%d responses reported free space", room)
	}
	set(-1)
	n.file("second", 300_000)
	c.agree()
}

func gauge(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
