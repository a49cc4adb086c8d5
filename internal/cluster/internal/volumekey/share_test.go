package volumekey

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/cluster/internal/volumekey/transittest"
)

func TestAnyTwoSharesRestoreTheKey(t *testing.T) {
	nodes := []string{"n1", "n2", "n3", "ip-10-0-0-1.eu-west-1.compute.internal"}
	for _, key := range []string{key, strings.Repeat("\x00", keyBytes), strings.Repeat("\xff", keyBytes)} {
		for _, a := range nodes {
			for _, b := range nodes {
				got, err := Combine(Split([]byte(key), a), Split([]byte(key), b))
				if a == b {
					require.ErrorIs(t, err, ErrSameShare)
					continue
				}
				require.NoError(t, err)
				require.Equal(t, key, string(got))
			}
		}
	}
}

func TestOneShareHidesTheKey(t *testing.T) {
	other := strings.Replace(key, "0", "1", 1)
	a, b := Split([]byte(key), "n1"), Split([]byte(other), "n1")
	require.NotContains(t, string(a), key[:4])
	var same int
	for i := len(shareMagic) + xBytes; i < shareBytes; i++ {
		if a[i] == b[i] {
			same++
		}
	}
	require.Less(t, same, 8, "one bit of the key must change the whole share")
	_, err := Combine(a, Split([]byte(other), "n2"))
	require.Error(t, err)
}

func TestStoredSharesStillCombine(t *testing.T) {
	text, err := os.ReadFile("testdata/share.hex")
	require.NoError(t, err)
	stored, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	require.NoError(t, err)
	require.Equal(t, Share(stored), Split([]byte(key), "n1"))
	for i := range stored {
		corrupt := slices.Clone(stored)
		corrupt[i] ^= 1
		_, err := Combine(corrupt, Split([]byte(key), "n2"))
		require.ErrorIs(t, err, ErrCorruptShare)
	}
}

func FuzzCombine(f *testing.F) {
	f.Add([]byte(Split([]byte(key), "n2")))
	f.Fuzz(func(t *testing.T, share []byte) {
		if got, err := Combine(Split([]byte(key), "n1"), share); err == nil {
			require.Len(t, got, keyBytes)
		}
	})
}

func TestAKeyServiceReplacesTheShares(t *testing.T) {
	server, s, secret := wrapped(t)
	share, err := (*Service)(nil).Escrow(t.Context(), secret.DeepCopy(), "id", []byte(key), "n1")
	require.NoError(t, err)
	require.True(t, share.Current("id", ""))
	require.False(t, share.Current("other", ""))
	require.False(t, share.Current("id", VersionOf(secret)), "two disks must not bypass the key service")

	escrow, err := s.Escrow(t.Context(), secret.DeepCopy(), "id", []byte(key), "n1")
	require.NoError(t, err)
	require.Empty(t, escrow.Share)
	require.True(t, escrow.Current("id", VersionOf(secret)))
	secret.Data = escrow.Data()
	got, err := s.Read(t.Context(), secret)
	require.NoError(t, err)
	require.Equal(t, key, string(got))

	server.Change(func(st *transittest.State) { st.Version++ })
	latest, err := s.Latest(t.Context())
	require.NoError(t, err)
	require.False(t, escrow.Current("id", latest))
}
