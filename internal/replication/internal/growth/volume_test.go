package growth

import (
	"context"
	"crypto/rand"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication"
)

// volume is a volume with one replica. Its arena keeps only the first slot, so that large files need
// no disk space.
type volume struct {
	*cachefs.FS
	meter
	t        *testing.T
	dir      string
	epoch    record.Epoch
	replayed int // entries that the last start has replayed
	disk     *replication.Disk
	group    *replication.Group

	arenaSize atomic.Int64
	dense     atomic.Bool // scans report that all blocks of each chunk have data
}

const replicaID = 5

func newVolume(t *testing.T) *volume {
	v := &volume{t: t, dir: t.TempDir()}
	v.start()
	t.Cleanup(v.stop)
	return v
}

func (v *volume) start() {
	var err error
	v.FS, err = cachefs.Open(v.t.Context(), v.beginEpoch(), true)
	require.NoError(v.t, err)
}

// beginEpoch opens the replica, and returns the configuration for its new owner.
func (v *volume) beginEpoch() cachefs.Config {
	t, logger, on := v.t, slog.New(slog.DiscardHandler), thinFS{disk.OS, &v.arenaSize}
	dir, err := diskdir.Open(on, filepath.Join(v.dir, "disk-0"), "tenant", 4<<20, rand.Reader)
	require.NoError(t, err)
	var replica *diskdir.Replica
	if v.epoch++; v.epoch == 1 {
		replica, err = dir.CreateReplica(diskdir.ReplicaInfo{Replica: replicaID, Group: 9, VolumeUID: "uid", Volume: "v"})
	} else {
		replica, err = dir.OpenReplica(replicaID)
	}
	require.NoError(t, err)
	// Logs and caches grow until they reach the budget. With a small one, the smaller size already fills them.
	memory := membudget.New(80 << 20)
	v.disk, err = replication.OpenDisk(replication.Config{FS: on, Rand: rand.Reader, Logger: logger, ReplayTime: time.Hour,
		Memory: store.NewSharedMemory(memory, 1)}, dir)
	require.NoError(t, err)
	var committed atomic.Int64
	v.group, err = v.disk.OpenGroup(replication.GroupConfig{Replica: replica, Logger: logger,
		Committed: func(record.Index, uint64, *record.Record) { committed.Add(1) }})
	require.NoError(t, err)
	_, err = v.group.Recover(t.Context())
	require.NoError(t, err)
	v.replayed = int(committed.Load())
	name, salt := record.Name{Epoch: v.epoch, Incarnation: record.Incarnation(v.epoch)}, make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(salt, v.epoch)
	require.NoError(t, v.group.BeginEpoch(t.Context(), &record.Record{Kind: record.Owner, Name: name,
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}))
	return cachefs.Config{Log: meteredLog{v.group, &v.meter}, State: meteredState{v.group.Store(), v},
		Epoch: name.Epoch, Incarnation: name.Incarnation, Session: uint64(v.epoch), NewSession: true, Size: 1 << 45,
		Now: time.Now, Logger: logger, Memory: memory}
}

func (v *volume) stop() {
	v.Close()
	require.NoError(v.t, v.group.Close(context.Background()))
	require.NoError(v.t, v.disk.Close())
	arenas, _ := filepath.Glob(filepath.Join(v.dir, "*", "replicas", "*", "arena")) // the pattern is valid
	require.NoError(v.t, os.Truncate(arenas[0], v.arenaSize.Load()))
}

// settle waits until the store has all changes.
func (v *volume) settle() {
	require.NoError(v.t, v.Sync(v.t.Context(), &cachefs.Caller{}))
	require.NoError(v.t, v.group.Still(v.t.Context(), func(*store.Store) error { return nil }))
}

func (v *volume) create(name string) meta.Ino {
	require.NoError(v.t, v.Admit())
	a, err := v.Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(v.t, err)
	return a.Ino
}

// largeFile creates a file with one block in each chunk.
func (v *volume) largeFile(name string, chunks int) meta.Ino {
	ino, block := v.create(name), make([]byte, record.BlockSize)
	for i := range uint64(chunks) {
		require.NoError(v.t, v.Admit())
		_, err := v.Write(&cachefs.Caller{}, ino, i*record.ChunkSize, block, false)
		require.NoError(v.t, err)
	}
	return ino
}

// remove unlinks a file that no process has open.
func (v *volume) remove(name string, ino meta.Ino) {
	require.NoError(v.t, v.Admit())
	require.NoError(v.t, v.Unlink(&cachefs.Caller{}, meta.Root, name))
	v.Forget(ino, 1)
}

// awaitFiles waits until the volume has a number of files, besides the root and that of the bystander.
func (v *volume) awaitFiles(n uint64) {
	require.Eventually(v.t, func() bool { return v.Capacity().Files == n+2 }, 10*time.Minute, time.Millisecond)
}

type thinFS struct {
	disk.FS
	size *atomic.Int64
}

func (f thinFS) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	if err != nil || filepath.Base(name) != "arena" {
		return file, err
	}
	return thinArena{file, f.size}, nil
}

type thinArena struct {
	disk.File
	size *atomic.Int64
}

func (f thinArena) Fd() uintptr { return vfs.InvalidFd }

func (f thinArena) WriteAt(b []byte, off int64) (int, error) {
	if raise(f.size, off+int64(len(b))); off < record.ChunkSize {
		return f.File.WriteAt(b, off)
	}
	return len(b), nil
}
