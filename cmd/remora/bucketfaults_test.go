package main

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/upload"
)

// withOneFile returns a bucket with one snapshot of a volume that has one file.
func withOneFile(t *testing.T, size int) *backups {
	b := &backups{bucketFixture: newBucketFixture(t)}
	b.addFile(size)
	b.store("first", false)
	return b
}

func TestPackCorruptedOnTheServerLosesOnlyNearbyData(t *testing.T) {
	b := withOneFile(t, 1<<20)
	b.addFile(1 << 20)
	b.addFile(1 << 20)
	b.store("second", false)
	b.end.Corrupt("v/uid/pack/2-0", 1000)
	s, err := restore.Latest(t.Context(), b.cfg.Catalogue())
	require.NoError(t, err)
	_, err = b.digest(s)
	loss, ok := errors.AsType[*restore.DataLossError](err)
	require.True(t, ok, "%v", err)
	require.Len(t, loss.Files, 1)
}

func TestDerivedObjectsCorruptedOnTheServer(t *testing.T) {
	longtest.Skip(t)
	b := withOneFile(t, 20<<10)
	listed := inventory.Volume{Name: "data-db-0", ID: b.cfg.Volume, KeyID: b.cfg.Keys.ID()}
	require.NoError(t, b.inventory().Register(t.Context(), listed, ""))
	b.end.Corrupt("v/uid/catalogue", 50)
	b.end.Corrupt("inventory/tenant", 5)
	_, errCatalogue := b.cfg.Catalogue().Catalogue(t.Context())
	_, errInventory := b.inventory().Read(t.Context())
	for _, err := range []error{errCatalogue, errInventory} {
		require.ErrorIs(t, err, bucket.ErrCorrupt)
		require.ErrorContains(t, err, "remora bucket repair")
	}
	require.NoError(t, b.cfg.Bucket.Outage().Err)
	b.succeeds("bucket", "repair", backedVolume)
	b.succeeds("bucket", "verify", backedVolume)
	b.fails("remora bucket repair "+backedVolume+" --hold 0", "snapshot", "delete", backedVolume+"@1")
}

// smallDisk simulates a nearly full bucket: it rejects objects that do not fit, but still stores
// smaller ones.
type smallDisk struct {
	bucket.Endpoint
	free func() int64
}

func (d smallDisk) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if body.Size > d.free() {
		return "", bucket.ErrNoRoom
	}
	return d.Endpoint.Put(ctx, key, body, c)
}

func TestDeleteMakesSpaceForAWaitingSnapshot(t *testing.T) {
	b := withOneFile(t, 512<<10)
	file, err := b.history.Volume().Lookup(meta.Root, "1")
	require.NoError(t, err)
	data := make([]byte, 512<<10)
	_, _ = rand.Read(data)
	_, err = b.history.Volume().Write(&cachefs.Caller{}, file.Ino, 0, data, false)
	require.NoError(t, err)
	cfg := b.cfg
	cfg.Bucket = bucket.New(smallDisk{b.end, func() int64 { return 900<<10 - b.end.Size() }}, bucket.Config{})
	for range 2 {
		_, err := b.tryStore(cfg)
		require.ErrorIs(t, err, bucket.ErrNoRoom)
	}
	b.succeeds("bucket", "verify", backedVolume)
	require.NotContains(t, b.succeeds("snapshot", "delete", backedVolume+"@1"), "--abort")
	b.succeeds("bucket", "gc", backedVolume, "--now")
	_, err = b.tryStore(cfg)
	require.NoError(t, err)
	b.succeeds("bucket", "verify", backedVolume)
}

func TestUnfinishedUploadThatHoldsPacksIsReported(t *testing.T) {
	b := withOneFile(t, 1<<20)
	cfg := b.cfg
	cfg.SnapshotName = "two"
	u, err := upload.Begin(t.Context(), cfg)
	require.NoError(t, err)
	require.NoError(t, u.Close())
	const advice = "`remora snapshot delete " + backedVolume + "@2 --abort`"
	require.NotContains(t, b.succeeds("bucket", "gc", backedVolume), advice)
	require.Contains(t, b.succeeds("snapshot", "delete", backedVolume+"@1"), advice)
	require.Contains(t, b.succeeds("bucket", "gc", backedVolume, "--now"), advice)

	o := &sourceFlags{dir: b.flags[1], bucket: b.flags[3], key: b.flags[5]}
	require.NoError(t, o.abortUpload(t.Context(), backedVolume, "two"))
	b.succeeds("bucket", "gc", backedVolume, "--now")
	require.Nil(t, b.end.Object("v/uid/pack/1-0"))
	b.fails("lists no stored snapshot", "bucket", "verify", backedVolume)
}

func TestRepairWhenTheServerRemembersADeletedCatalogue(t *testing.T) {
	b := withOneFile(t, 20<<10)
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))
	var refusals atomic.Int64
	b.before(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("If-None-Match") == "" || !strings.HasSuffix(r.URL.Path, "/catalogue") {
			return false
		}
		refusals.Add(1)
		http.Error(w, "<Error><Code>PreconditionFailed</Code></Error>", http.StatusPreconditionFailed)
		return true
	})
	_, err := b.run("bucket", "repair", backedVolume)
	require.ErrorIs(t, err, bucket.ErrStaleKey)
	b.replace("v/uid/catalogue", []byte("x\n"))
	b.succeeds("bucket", "repair", backedVolume)
	b.succeeds("bucket", "verify", backedVolume)
	require.EqualValues(t, 1, refusals.Load())
}
