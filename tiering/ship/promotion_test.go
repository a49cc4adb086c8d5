package ship_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/tiering/upload"
)

// site returns a client of the site with a token.
func (v *volume) site(token string) *catalogue.Client {
	c := v.client()
	c.Writer.SiteID = pack.SiteID{Token: token, Cluster: token}
	return c
}

// promote replaces the site east with the site west, and returns the client of west.
func (v *volume) promote(at time.Time) *catalogue.Client {
	require.NoError(v.t, v.site("east").Confirm(v.t.Context(), pack.SiteSettings{}))
	west := v.site("west")
	_, _, err := (&site.Promotion{Replaces: "east", Force: true, At: at}).Step(v.t.Context(), west)
	require.NoError(v.t, err)
	return west
}

// collect lets time pass, deletes what has expired, and returns the catalog.
func (v *volume) collect(as *catalogue.Client, after time.Duration) *pack.Catalogue {
	v.skew += after
	require.NoError(v.t, as.Pin(v.t.Context(), 0, "any update", "data"))
	_, err := as.Sweep(v.t.Context(), catalogue.SweepOptions{Now: true})
	require.NoError(v.t, err)
	c, err := as.Catalogue(v.t.Context())
	require.NoError(v.t, err)
	return c
}

func TestAPromotionDestroysNothing(t *testing.T) {
	v, ctx := newVolume(t, 1, ship.Config{Names: 2, BaseSegments: 3}), t.Context()
	points := v.shipped(5)
	west := v.promote(points[0].time)
	c := v.collect(west, 23*time.Hour)
	v.requireLatest(points[0].state)
	for _, p := range points[1:] {
		_, err := v.at(p.time)
		require.ErrorIs(t, err, restore.ErrTimeUnavailable, "the volume itself must not return to that history")
		state, err := v.describe(restore.AtOrAbandoned(ctx, west, p.time))
		require.NoError(t, err)
		require.Equal(t, p.state, state)
	}
	windows, err := restore.WindowsWithAbandoned(ctx, west, c)
	require.NoError(t, err)
	require.Len(t, windows, 2)
	require.True(t, windows[1].Abandoned)
	require.WithinDuration(t, points[0].time, windows[1].From, time.Nanosecond)

	require.Greater(t, len(c.Snapshots), 2)
	require.Len(t, v.collect(west, 2*time.Hour).Snapshots, 2, "after shipKeep, only the start and the newest remain")
}

func TestThePinsOfAFormerSiteStayUntilTheyAreDropped(t *testing.T) {
	v, ctx := newVolume(t, 1, ship.Config{}), t.Context()
	v.shipped(1)
	require.NoError(t, v.client().MovePin(ctx, catalogue.Move{Replica: "old", To: 1}))
	west := v.promote(time.Time{})
	members := func(context.Context) ([]string, error) { return []string{"new"}, nil }
	require.NoError(t, west.MovePin(ctx, catalogue.Move{Replica: "new", To: 1, Members: members}))
	_, err := v.site("east").DropFormerPins(ctx)
	require.ErrorIs(t, err, catalogue.ErrOtherSite)
	dropped, err := west.DropFormerPins(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, dropped)
	c := v.collect(west, 0)
	require.Zero(t, c.PinnedBy("old"))
	require.NotZero(t, c.PinnedBy("new"))
}

// reverting is a store in the middle of a revert.
type reverting struct{ *store.Exporter }

func (s reverting) Get(key []byte) ([]byte, bool, error) {
	if bytes.Equal(key, meta.XattrKey(meta.Root, meta.XattrRevert)) {
		return nil, true, nil
	}
	return s.Store.Get(key)
}

func TestARevertIsTheLatestStateOnlyOnceItIsComplete(t *testing.T) {
	v, ctx := newVolume(t, 1, ship.Config{}), t.Context()
	before := v.shipped(1)[0]
	v.restart()
	after := v.write(5)
	uploadRevert := func(complete bool) {
		require.NoError(t, v.Group().Still(ctx, func(s *store.Store) error {
			cfg := upload.Config{Bucket: v.bucket, Volume: v.id, Keys: v.cfg.Catalogue.Keys, Automatic: true,
				Store: reverting{s.Exporter}, FS: v.FS(), Dir: v.Root(), Rand: rand.Reader, Now: time.Now, Logger: quiet}
			if complete {
				cfg.Store, cfg.Reverted = s.Exporter, true
			}
			_, err := upload.Run(ctx, cfg)
			return err
		}))
	}
	uploadRevert(false)
	v.collect(v.client(), 48*time.Hour)
	v.requireLatest(before.state)

	uploadRevert(true)
	v.requireLatest(after.state)
	windows, err := new(restore.Tail).Windows(ctx, v.client(), v.collect(v.client(), 0))
	require.NoError(t, err)
	require.Len(t, windows, 1)
	require.True(t, windows[0].From.After(after.time), "a promotion to a common time would undo the revert")
}
