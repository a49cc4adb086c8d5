package revert

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

func TestTheBaseOfATimeOutlastsItsLogPin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const request = "1999-12-31T00:01:00Z/1"
		r, ctx := newPair(t, request, v1alpha1.RevertVerifying, v1alpha1.RevertVerifying), t.Context()
		leader := r.State().Volumes[0]
		leader.Status.Revert.Request, leader.Status.Revert.Volumes[0].Number = request, 1
		require.NoError(t, r.Live.Update(ctx, leader))
		catalog := withExpiringBase(t, pack.Volume(leader.ID()))
		r.Inventory = func(_, _ string) *inventory.Client { return &inventory.Client{Bucket: catalog.Bucket, Tenant: "shop"} }

		for range 10 {
			reconcileLeader(t, r)
			time.Sleep(24 * time.Hour)
			release, err := catalog.Hold(ctx, 1, "keeper")
			require.NoError(t, err)
			release()
		}
		require.NoError(t, r.Live.Get(ctx, client.ObjectKeyFromObject(leader), leader))
		delete(leader.Annotations, v1alpha1.AnnotationRevert)
		require.NoError(t, r.Live.Update(ctx, leader))
		reconcileLeader(t, r)
		require.ErrorIs(t, catalog.Pin(ctx, 1, "any", "any"), catalogue.ErrNoSnapshot, "the end of the revert releases the base")
	})
}

// withExpiringBase returns a catalog whose snapshot 1 expires in a minute.
func withExpiringBase(t *testing.T, id pack.Volume) *catalogue.Client {
	c := pack.Catalogue{Numbers: 2, Snapshots: []pack.Snapshot{
		{Number: 1, Phase: pack.Stored, Automatic: true, Pins: []pack.Pin{{ID: pack.LogPin, Until: time.Now().Add(time.Minute)}}},
		{Number: 2, Phase: pack.Stored}}}
	content, err := c.Seal(id.Catalogue(), nil, rand.Reader)
	require.NoError(t, err)
	b := bucket.New(faulty.New(), bucket.Config{})
	for _, key := range []string{id.Catalogue(), id.Manifest(1)} { // the manifest only has to exist
		_, err = b.PutNew(t.Context(), key, bucket.Bytes(content))
		require.NoError(t, err)
	}
	return &catalogue.Client{Bucket: b, Volume: id}
}
