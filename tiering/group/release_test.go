package group_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

func TestPruneUnscheduled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for _, g := range [][3]string{{"nightly", "a", "daily"}, {"1", "a"}, {"both", "ab"}, {"2", "a"}, {"3", "a"}, {"4", "a"}} {
			s := w.snapshot(g[0], g[1])
			s.Schedule = g[2]
			require.NoError(t, w.create(s))
		}
		deleted, err := w.c.PruneUnscheduled(t.Context(), retention.Each(2), local("ab").Owns)
		require.NoError(t, err)
		require.Equal(t, []string{"1", "2"}, deleted)
		require.Equal(t, []string{"nightly", "both", "3", "4"}, w.restorable())
	})
}

func TestReleaseKeepsWhatOthersNeed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		require.NoError(t, w.create(w.snapshot("monday", "ab")))
		source := w.source("a")
		for _, pin := range []func(pack.Number) error{
			func(n pack.Number) error { return source.PinForever(ctx, n, "clone", "data-clone") },
			func(n pack.Number) error { return source.MovePin(ctx, catalogue.Move{Replica: "r1", To: n}) },
			func(n pack.Number) error { return source.MovePin(ctx, catalogue.Move{Replica: "r2", To: n}) },
		} {
			b, err := source.Begin(ctx, catalogue.Request{Admit: func(pack.Owner) error { return nil }, Names: 1,
				Automatic: true, Time: time.Now()})
			require.NoError(t, err)
			_, err = source.Bucket.PutNew(ctx, source.Volume.Manifest(b.Number), bucket.Bytes([]byte("manifest")))
			require.NoError(t, err)
			_, err = source.Commit(ctx, &pack.Manifest{Number: b.Number, Time: time.Now()}, 0)
			require.NoError(t, err)
			require.NoError(t, pin(b.Number))
		}
		require.NoError(t, w.source("b").PinForever(ctx, 1, "a", "data-a")) // a was lazily restored from b

		for range 2 {
			require.NoError(t, w.c.Release(ctx, inventory.Volume{ID: "a"}, true))
			require.NoError(t, w.c.Release(ctx, inventory.Volume{ID: "never-uploaded"}, false))
		}
		require.Equal(t, []string{"monday"}, w.restorable()) // also checks that b has only the group's pin
		left, err := source.Catalogue(ctx)
		require.NoError(t, err)
		require.Len(t, left.Snapshots, 2)
		require.Equal(t, "clone", left.Snapshots[1].Pins[0].ID)
	})
}
