package recoverykey

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAKeyOpensForItsTenantAndVolumeAlone(t *testing.T) {
	public, file, err := Generate()
	require.NoError(t, err)
	_, other, err := Generate()
	require.NoError(t, err)
	public, err = ParsePublic(public.String() + "\n")
	require.NoError(t, err)
	wrapped, err := public.Wrap("shop", "id", []byte("the key"))
	require.NoError(t, err)
	all := [][]byte{nil, wrapped[:10], wrapped}

	files := map[string][]byte{"a": other, "b": []byte(public.String())}
	_, err = UnwrapAny(files, "shop", "id", all)
	require.ErrorContains(t, err, "(a is not the matching key) (b has no line")
	files["c"] = bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n"))
	key, err := UnwrapAny(files, "shop", "id", all)
	require.NoError(t, err)
	require.Equal(t, "the key", string(key))
	for tenant, id := range map[string]string{"shop": "other", "bank": "id"} {
		_, err = UnwrapAny(files, tenant, id, all)
		require.Error(t, err)
	}
}

func TestEveryTypoIsFound(t *testing.T) {
	public, _, err := Generate()
	require.NoError(t, err)
	for i := range len(public.String()) {
		text := []byte(public.String())
		text[i] ^= 1
		for _, bad := range [][]byte{text, text[:i]} {
			_, err := ParsePublic(string(bad))
			require.Error(t, err, "%s", bad)
		}
	}
}
