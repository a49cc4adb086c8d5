package snapshot_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// TestClone copies a replica whose volume keeps changing, after an interrupted attempt. The clone must
// have the frozen state, also after a power failure.
func TestClone(t *testing.T) {
	for seed := range uint64(3) {
		t.Log("seed", seed)
		h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(seed, 5)))
		for range 80 {
			h.Step()
		}
		var key []byte
		if h.Key() != nil {
			key = bytes.Repeat([]byte{7}, seal.KeySize)
		}
		fs, cfg := replicationtest.NewDisk(t, seed), uploadOf(t, h, nil)
		place := snapshot.Place{FS: fs, Tenant: "tenant", Volume: "clone", UID: "other", Group: 3, Keys: keysOf(t, key),
			Rand: rand.Reader, Logger: cfg.Logger}
		dir, err := diskdir.Open(fs, "node/disk-0", "tenant", snapshot.SegmentBytes, rand.Reader)
		require.NoError(t, err)
		interrupted, interrupt := context.WithCancel(t.Context())
		cfg.Pace = func(context.Context, int64) {
			interrupt()
			h.Step()
		}
		q := snapshot.NewQueue(snapshot.Config{Replica: h.Group(), Upload: cfg,
			AwaitCommitted: func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) }})
		_, err = q.Clone(interrupted, dir, place)
		require.ErrorIs(t, err, context.Canceled)

		refused := place
		refused.CheckFrozen = func(context.Context) error { return errors.ErrUnsupported }
		_, err = q.Clone(t.Context(), dir, refused)
		require.ErrorIs(t, err, errors.ErrUnsupported)

		was := h.Now()
		id, err := q.Clone(t.Context(), dir, place)
		require.NoError(t, err)
		require.Empty(t, q.Waiting())
		h.Stop()
		place.FS = fs.Image(mrand.New(mrand.NewPCG(seed, 6)), faultfs.LoseAll, nil)
		requireServes(t, place, "node/disk-0", id, key, was)
	}
}

// refusing is a bucket that refuses one object.
type refusing struct {
	*faulty.Endpoint
	key string
}

func (r refusing) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if key == r.key {
		return "", bucket.ErrDenied
	}
	return r.Endpoint.Put(ctx, key, b, c)
}

// TestUploadClone copies a replica to the catalog of another volume, after an interrupted attempt.
func TestUploadClone(t *testing.T) {
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(5, 5)))
	defer h.Stop()
	for range 80 {
		h.Step()
	}
	require.NotNil(t, h.Key())
	objects := refusing{faulty.New(), pack.Volume("other").Manifest(1)}
	key, cfg := bytes.Repeat([]byte{7}, seal.KeySize), uploadOf(t, h, bucket.New(objects, bucket.Config{}))
	q := snapshot.NewQueue(snapshot.Config{Replica: h.Group(), Upload: cfg,
		AwaitCommitted: func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) }})
	to := &catalogue.Client{Bucket: cfg.Bucket, Volume: "other", Keys: keysOf(t, key)}
	_, err := q.UploadClone(t.Context(), to, "clone", snapshot.Request{})
	require.ErrorIs(t, err, bucket.ErrDenied)
	s, err := q.UploadClone(t.Context(), to, "clone", snapshot.Request{})
	require.NoError(t, err)
	_, err = q.Catalogue().Catalogue(t.Context())
	require.ErrorIs(t, err, catalogue.ErrNoSnapshot, "a superseded source may not write its own catalog")

	place := snapshot.Place{FS: replicationtest.NewDisk(t, 1), Tenant: "tenant", Volume: "clone", UID: "other", Group: 3,
		Keys: keysOf(t, key), Rand: rand.Reader, Logger: cfg.Logger}
	dir, err := diskdir.Open(place.FS, "node/disk-0", "tenant", snapshot.SegmentBytes, rand.Reader)
	require.NoError(t, err)
	id, err := snapshot.CreateReplicaIn(t.Context(), s, dir, place, "")
	require.NoError(t, errors.Join(err, dir.Close()))
	requireServes(t, place, "node/disk-0", id, key, h.Now())
}
