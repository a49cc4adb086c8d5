package inventory

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	goldenPrivate = "REMORA-PRIVATE-b0d17db9faf5050c5524fa9c9c09b2e3f430fa7245f29227f62cc306ba75bf7778b48936"
	goldenKey     = `{"version":1,"tenant":"shop","volume":"data-db-0","key":"jZEzIbq50H07qyfu//ORkRR` +
		`+05wyu/0G7UUfmJzEfnTBD7ZjJtrX58WxjlTTQOQRncr2"}` + "\n" + `9171fd11`
	goldenInventory = `{"version":1,"nonce":"N","volumes":[{"name":"data-db-0","id":"id","keyID":"01234` +
		`56789abcdef","recoveryKeys":["9d1bad94a1e82964"]}],"groups":[{"name":"monday","s` +
		`chedule":"nightly","time":"2027-01-04T03:00:00Z","consistency":"Crash","deleting` +
		`":true,"members":[{"volume":"data-db-0","id":"id","time":"2027-01-04T03:00:00Z",` +
		`"number":7,"bytes":4096}]}]}` + "\n" + `005fbd86`
)

func TestGoldenObjects(t *testing.T) {
	c, ctx := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop"}, t.Context()
	private, err := recoverykey.ParsePrivate([]byte(goldenPrivate))
	require.NoError(t, err)
	id := private.Public().ID()
	for object, text := range map[string]string{
		"inventory/shop": goldenInventory, "v/id/key/" + id: goldenKey, "v/other/key/" + id: goldenKey,
	} {
		_, err := c.Bucket.PutNew(ctx, object, bucket.Bytes([]byte(text)))
		require.NoError(t, err)
	}
	keys, err := Recover(ctx, c.Bucket, private)
	require.ErrorContains(t, err, "cannot decrypt the key of volume other")
	require.Equal(t, map[pack.Volume]VolumeKey{"id": {1, "shop", "data-db-0", []byte("key")}}, keys)
	inv, err := c.Read(ctx)
	require.NoError(t, err)
	require.Equal(t, goldenInventory, string(Encode(inv)))
	require.EqualValues(t, 7, inv.Group("monday").Members[0].Number)

	for i := range len(goldenInventory) {
		damaged := []byte(goldenInventory)
		damaged[i] ^= 1
		require.ErrorIs(t, Decode("", damaged, inv), pack.ErrDamaged)
	}
	require.ErrorIs(t, Decode("", Encode(Inventory{Version: 2}), inv), pack.ErrNewer)
}

// FuzzInventory checks that arbitrary inventories are handled safely, because the controller reads
// an object that a tenant's sidecars can write.
func FuzzInventory(f *testing.F) {
	text, _, _ := strings.Cut(goldenInventory, "\n")
	f.Add([]byte(text))
	f.Add([]byte(`{"version":1,"groups":[{"name":"monday","members":[{"volume":"data-db-0"}]}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		c := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop", Key: KeysIn("")}
		_, err := c.Bucket.PutNew(t.Context(), c.object(), bucket.Bytes(fmt.Appendf(nil, "%s\n%08x", text, bucket.Sum(text))))
		require.NoError(t, err)
		_, _, _ = c.Find(t.Context(), "data-db-0", "monday")
		_ = c.Delete(t.Context(), "monday")
	})
}
