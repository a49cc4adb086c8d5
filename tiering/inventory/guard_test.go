package inventory

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// addGroup stores a snapshot of each volume, and lists them as g.
func addGroup(t *testing.T, c *Client, g Group, volumes ...pack.Volume) {
	ctx := t.Context()
	g.Time = time.Now()
	for _, id := range volumes {
		require.NoError(t, c.Register(ctx, Volume{Name: string(id), ID: id}, ""))
		catalog := &catalogue.Client{Bucket: c.Bucket, Volume: id}
		begun, err := catalog.Begin(ctx, catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }})
		require.NoError(t, err)
		_, err = c.Bucket.PutNew(ctx, id.Manifest(begun.Number), bucket.Bytes([]byte("manifest")))
		require.NoError(t, err)
		_, err = catalog.Commit(ctx, &pack.Manifest{Number: begun.Number, Time: g.Time}, 0)
		require.NoError(t, err)
		g.Members = append(g.Members, Member{Volume: string(id), ID: id, Number: begun.Number})
	}
	require.NoError(t, c.Add(ctx, g))
}

func TestAContentPinsAGroupOfSeveralVolumes(t *testing.T) {
	c, ctx := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop"}, t.Context()
	addGroup(t, c, Group{Name: "monday"}, "data", "wal")

	added, err := c.PinForContent(ctx, "monday", "content")
	require.NoError(t, err)
	require.True(t, added)
	require.ErrorIs(t, c.Delete(ctx, "monday"), ErrInUse)
	require.NoError(t, c.UnpinForContent(ctx, "monday", "content"))
	require.NoError(t, c.Delete(ctx, "monday"))
}
