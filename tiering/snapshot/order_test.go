package snapshot_test

import (
	"context"
	mrand "math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// TestAnEarlierStateIsNeverStoredLater uploads a state that was frozen by a clock that is ahead, after a
// later state has been stored.
func TestAnEarlierStateIsNeverStoredLater(t *testing.T) {
	for name, c := range map[string]struct{ unfinished, full bool }{
		"incremental":                {},
		"full":                       {full: true},
		"after an unfinished upload": {unfinished: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, h := t.Context(), replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(5, 5)))
			defer h.Stop()
			sync := func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) }
			cfg := uploadOf(t, h, bucket.New(faulty.New(), bucket.Config{}))
			ahead := cfg
			ahead.Now = func() time.Time { return time.Now().Add(5 * time.Minute) }
			q := snapshot.NewQueue(snapshot.Config{Replica: h.Group(), Upload: ahead, AwaitCommitted: sync})
			earlier, err := q.Freeze(ctx, snapshot.Request{Name: "earlier", Full: c.full}, snapshot.FreezeHooks{})
			require.NoError(t, err)
			_, err = h.Volume().Create(&cachefs.Caller{}, meta.Root, "later", cachefs.Node{Mode: 0o100644})
			require.NoError(t, err)
			_, err = snapshot.Create(ctx, cfg, h.Group(), sync)
			require.NoError(t, err)
			if c.unfinished {
				_, err = q.Catalogue().Begin(ctx, catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }})
				require.NoError(t, err)
			}

			// Another node's snapshot can also arrive between the queue's check and the upload.
			require.ErrorIs(t, q.Read(ctx, earlier.Time, func(im cachefs.Image) error {
				ahead.Store, ahead.Full = im.(upload.Source), c.full
				_, err := upload.Run(ctx, ahead)
				return err
			}), upload.ErrOvertaken)

			before, err := q.Catalogue().Catalogue(ctx)
			require.NoError(t, err)
			require.ErrorIs(t, q.Next(ctx), upload.ErrOvertaken)
			after, err := q.Catalogue().Catalogue(ctx)
			require.NoError(t, err)
			require.Equal(t, before, after, "the queue must not supersede another upload")
		})
	}
}
