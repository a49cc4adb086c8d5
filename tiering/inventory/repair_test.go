package inventory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

func TestARepairKeepsTheNameOfAClaim(t *testing.T) {
	c, ctx := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop"}, t.Context()
	object := keyObject("id", "recovery")
	_, err := c.Bucket.PutNew(ctx, object, bucket.Bytes([]byte(goldenKey)))
	require.NoError(t, err)
	_, err = c.Repair(ctx, Evidence{Volume: Volume{Name: "pvc-1234", ID: "id", KeyID: "key"}, Objects: []string{object},
		Catalogue: &pack.Catalogue{Snapshots: []pack.Snapshot{{Number: 1, Pins: []pack.Pin{{ID: catalogue.GroupPin + "monday"}}}}}}, false)
	require.NoError(t, err)
	inv, err := c.Read(ctx)
	require.NoError(t, err)
	require.Equal(t, "data-db-0", inv.Volume("id").Name)
	require.Equal(t, "data-db-0", inv.Group("monday").Members[0].Volume)
}
