package group_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/catalogue"
)

func TestDeleteGroupsFromFullBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		for _, name := range []string{"monday", "tuesday", "wednesday"} {
			require.NoError(t, w.create(w.snapshot(name, "ab")))
		}
		w.end.Fail(faulty.Faults{Quota: w.end.Size() - 3000}) // each member has 1000 bytes
		require.ErrorIs(t, w.c.Delete(ctx, "monday"), catalogue.ErrStillListed)
		require.NoError(t, w.c.Delete(ctx, "tuesday"))
		require.NoError(t, w.c.Delete(ctx, "monday"))

		inv, err := w.c.Read(ctx)
		require.NoError(t, err)
		require.Len(t, inv.Groups, 1)
		for _, pod := range []string{"a", "b"} {
			c, err := w.source(pod).Catalogue(ctx)
			require.NoError(t, err)
			require.Len(t, c.Snapshots, 1)
			require.NotNil(t, w.end.Object("v/"+pod+"/snapshot/3"))
		}
	})
}

// TestDeleteReleasesPinsOfUnlistedGroup covers a group whose creator crashed after pinning a
// member. Deleting the member must advise deleting the group, which must then succeed.
func TestDeleteReleasesPinsOfUnlistedGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		require.NoError(t, w.create(w.snapshot("monday", "a")))
		require.NoError(t, w.upload(ctx, "a", "tuesday", time.Now()))
		require.NoError(t, w.source("a").PinForever(ctx, 2, catalogue.GroupPin+"tuesday", "tuesday"))
		require.ErrorContains(t, w.source("a").Delete(ctx, 2, false), "remora snapshot group delete tuesday")
		require.NoError(t, w.c.Delete(ctx, "tuesday"))
		c, err := w.source("a").Catalogue(ctx)
		require.NoError(t, err)
		require.Len(t, c.Snapshots, 1)
		require.ErrorIs(t, w.c.Delete(ctx, "tuesday"), catalogue.ErrNoSnapshot)
	})
}
