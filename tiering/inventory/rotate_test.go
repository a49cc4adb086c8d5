package inventory

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

func TestRotate(t *testing.T) {
	generate := func() (string, recoverykey.Private) {
		public, file, err := recoverykey.Generate()
		require.NoError(t, err)
		private, err := recoverykey.ParsePrivate(file)
		require.NoError(t, err)
		return public.String(), private
	}
	retired, retiredPrivate := generate()
	current, currentPrivate := generate()
	keys := map[string][]byte{}
	c, ctx := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop"}, t.Context()
	c.Key = func(_ context.Context, v Volume, _ [][]byte) ([]byte, error) { return keys[v.Name], nil }
	for _, name := range []string{"a", "b"} {
		keys[name] = bytes.Repeat([]byte(name), seal.KeySize)
		derived, err := seal.New(keys[name], c.Tenant)
		require.NoError(t, err)
		require.NoError(t, c.Register(ctx, Volume{Name: name, ID: pack.Volume(name), KeyID: derived.ID()}, retired))
	}
	opens := func(private recoverykey.Private) (names []string) {
		found, _ := Recover(ctx, c.Bucket, private) // fails if it finds none
		for _, k := range found {
			names = append(names, string(k.Key[:1]))
		}
		return names
	}

	right := keys["b"]
	keys["b"] = keys["a"]
	rotated, err := c.Rotate(ctx, retired, current)
	require.Error(t, err)
	require.Equal(t, 1, rotated)
	require.Equal(t, []string{"b"}, opens(retiredPrivate), "a wrong key must not replace the right one")
	require.Equal(t, []string{"a"}, opens(currentPrivate))

	keys["b"] = right
	rotated, err = c.Rotate(ctx, retired, current)
	require.NoError(t, err)
	require.Equal(t, 1, rotated)
	require.Empty(t, opens(retiredPrivate))
	require.ElementsMatch(t, []string{"a", "b"}, opens(currentPrivate))
	_, err = c.Rotate(ctx, current, current)
	require.Error(t, err)
}
