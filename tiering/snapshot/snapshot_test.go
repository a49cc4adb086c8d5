package snapshot_test

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mrand "math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

const volume = pack.Volume("uid")

func keysOf(t testing.TB, key []byte) *seal.Keys {
	if key == nil {
		return nil
	}
	k, err := seal.New(key, "tenant")
	require.NoError(t, err)
	return k
}

func uploadOf(t *testing.T, h *replicationtest.History, b *bucket.Bucket) upload.Config {
	keys := keysOf(t, h.Key())
	keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := h.Group().Store().Get(meta.SaltKey(uint32(i)))
		return b[8:], err
	})
	return upload.Config{Bucket: b, Volume: volume, Name: "default/data-db-0", Keys: keys, FS: h.FS(), Dir: h.ReplicaDir(),
		Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}
}

// source creates a volume with a random history and uploads a snapshot of it. It returns the
// catalog client and a description of the volume's contents.
func source(t *testing.T) (from *catalogue.Client, was string) {
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(5, 5)))
	defer h.Stop()
	for range 80 {
		h.Step()
	}
	b := bucket.New(faulty.New(), bucket.Config{})
	s, err := snapshot.Create(t.Context(), uploadOf(t, h, b), h.Group(),
		func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) })
	require.NoError(t, err)
	require.EqualValues(t, 1, s.Number)
	return &catalogue.Client{Bucket: b, Volume: volume, Keys: keysOf(t, h.Key())}, h.Now()
}

// TestCreateReplica checks that a restored replica can be served and reopened like any other.
func TestCreateReplica(t *testing.T) {
	from, was := source(t)
	s, err := restore.Find(t.Context(), from, 1)
	require.NoError(t, err)
	key := make([]byte, seal.KeySize)
	_, _ = rand.Read(key)
	place := snapshot.Place{FS: disk.OS, Disks: t.TempDir(), Tenant: "tenant", Volume: "copy-0", UID: "other", Group: 3, Keys: keysOf(t, key), Rand: rand.Reader,
		Logger: slog.New(slog.DiscardHandler)}
	name, id, err := snapshot.CreateReplica(t.Context(), s, place)
	require.NoError(t, err)
	requireServes(t, place, filepath.Join(place.Disks, name), id, key, was)
}

// requireServes opens a new replica three times, and checks its content before each write.
func requireServes(t *testing.T, place snapshot.Place, path string, id diskdir.ID, key []byte, was string) {
	for n := range 3 {
		dir, err := diskdir.Open(place.FS, path, "tenant", snapshot.SegmentBytes, rand.Reader)
		require.NoError(t, err)
		require.NoError(t, dir.CheckJournal())
		d, err := replication.OpenDisk(replication.Config{FS: place.FS, Rand: rand.Reader, Logger: place.Logger}, dir)
		require.NoError(t, err)
		replica, err := dir.OpenReplica(id)
		require.NoError(t, err)
		keys := keysOf(t, key)
		g, err := d.OpenGroup(replication.GroupConfig{Replica: replica, Keys: keys, Logger: place.Logger})
		require.NoError(t, err)
		_, err = g.Recover(t.Context())
		require.NoError(t, err)
		at := g.Store().Position().Acceptance
		owner := record.Name{Epoch: at.Epoch + 1, Incarnation: at.Incarnation + 1}
		salt := make([]byte, 8+seal.SaltSize)
		meta.PutEpoch(salt, owner.Epoch)
		_, _ = rand.Read(salt[8:])
		require.NoError(t, g.BeginEpoch(t.Context(), &record.Record{Kind: record.Owner, Name: owner,
			Muts: []record.Mutation{{Key: meta.SaltKey(uint32(owner.Incarnation)), Value: salt}}}))
		fs, err := cachefs.Open(t.Context(), cachefs.Config{Log: g, State: g.Store(), Keys: keys, Epoch: owner.Epoch, Incarnation: owner.Incarnation,
			Session: uint64(n + 1), NewSession: true, Size: 1 << 30, Now: time.Now, Logger: place.Logger}, false)
		require.NoError(t, err)
		require.Equal(t, was, replicationtest.DescribeFS(t, fs))
		a, err := fs.Create(&cachefs.Caller{}, meta.Root, "later", cachefs.Node{Mode: 0o100644})
		require.NoError(t, err)
		_, err = fs.Write(&cachefs.Caller{}, a.Ino, 0, make([]byte, 100_000), false)
		require.NoError(t, err)
		require.NoError(t, fs.Sync(t.Context(), &cachefs.Caller{}))
		require.NoError(t, fs.Unlink(&cachefs.Caller{}, meta.Root, "later"))
		fs.Close()
		require.NoError(t, g.Close(t.Context()))
		require.NoError(t, d.Close())
	}
}

// TestCreateReplicaInterrupted checks that an interrupted restore creates no replica, and that the
// next restore removes the leftovers of a killed one.
func TestCreateReplicaInterrupted(t *testing.T) {
	from, _ := source(t)
	s, err := restore.Find(t.Context(), from, 1)
	require.NoError(t, err)
	place := snapshot.Place{FS: disk.OS, Disks: t.TempDir(), Tenant: "tenant", Volume: "copy-0", UID: "other", Group: 3, Rand: rand.Reader,
		Logger: slog.New(slog.DiscardHandler)}
	replicas := filepath.Join(place.Disks, "disk-0", "replicas")
	there := func() []string {
		names, err := disk.OS.List(replicas)
		require.NoError(t, err)
		return names
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, err = snapshot.CreateReplica(ctx, s, place)
	require.ErrorIs(t, err, context.Canceled)
	require.DirExists(t, place.Staging())

	s.Blocks += 1 << 45
	_, _, err = snapshot.CreateReplica(t.Context(), s, place)
	require.True(t, disk.IsNoSpace(err), err)
	require.DirExists(t, place.Staging())
	require.NoDirExists(t, replicas)
	s.Blocks -= 1 << 45

	dir, err := diskdir.Open(disk.OS, filepath.Dir(replicas), "tenant", snapshot.SegmentBytes, rand.Reader)
	require.NoError(t, errors.Join(err, dir.Close()))
	killed := filepath.Join(replicas, "00000000000000aa")
	require.NoError(t, disk.OS.MkdirAll(killed, 0o700))
	f, err := disk.OS.Create(filepath.Join(killed, "restoring"), disk.Category)
	require.NoError(t, errors.Join(err, f.Close()))
	name, id, err := snapshot.CreateReplica(t.Context(), s, place)
	require.NoError(t, err)
	require.Equal(t, "disk-0", name)
	require.Equal(t, []string{id.String()}, there())

	name, _, err = snapshot.CreateReplica(t.Context(), s, place)
	require.NoError(t, err)
	require.Equal(t, "disk-1", name, "disk-0 already contains a replica")
	require.Equal(t, []string{id.String()}, there())
}
