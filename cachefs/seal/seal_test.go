package seal_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// TestBlockWithSpareCapacity checks that a block encrypts to the same bytes with and without spare
// space in dst, that it decrypts again, and that bytes past the spare space are untouched.
func TestBlockWithSpareCapacity(t *testing.T) {
	keys, err := seal.New(bytes.Repeat([]byte{1}, seal.KeySize), "tenant")
	require.NoError(t, err)
	require.NoError(t, keys.Learn(1, bytes.Repeat([]byte{2}, seal.SaltSize)))
	block := bytes.Repeat([]byte("four"), record.BlockSize/4)
	for _, k := range []*seal.Keys{keys, nil} {
		of := record.Seal{Incarnation: 1, Seq: 2, N: 3, Origin: 4, Block: 5}
		tight, withSpare := of, of
		exact, more := make([]byte, record.BlockSize), bytes.Repeat([]byte{9}, record.BlockSize+seal.Spare+1)
		require.NoError(t, k.Block(&tight, exact, block))
		require.NoError(t, k.Block(&withSpare, more, block))
		require.Equal(t, tight, withSpare)
		require.True(t, bytes.Equal(exact, more[:record.BlockSize]))
		require.Equal(t, byte(9), more[len(more)-1])
		require.NoError(t, k.OpenBlock(&tight, exact))
		require.True(t, bytes.Equal(block, exact))
		require.Equal(t, bytes.Repeat([]byte("four"), record.BlockSize/4), block, "the plaintext is unchanged")
	}
}

// TestLatestSaltIsUsed checks that each incarnation uses the salt most recently passed to Learn,
// regardless of which subkey is cached.
func TestLatestSaltIsUsed(t *testing.T) {
	keys, err := seal.New(bytes.Repeat([]byte{1}, seal.KeySize), "tenant")
	require.NoError(t, err)
	sealed := func(i record.Incarnation) (record.Seal, []byte) {
		s, b := record.Seal{Incarnation: i, Seq: 2, N: 3, Origin: 4, Block: 5}, make([]byte, record.BlockSize)
		require.NoError(t, keys.Block(&s, b, bytes.Repeat([]byte("four"), record.BlockSize/4)))
		return s, b
	}
	opens := func(s record.Seal, b []byte) error { return keys.OpenBlock(&s, bytes.Clone(b)) }
	require.NoError(t, keys.Learn(1, bytes.Repeat([]byte{2}, seal.SaltSize)))
	require.NoError(t, keys.Learn(2, bytes.Repeat([]byte{3}, seal.SaltSize)))
	first, a := sealed(1)
	second, b := sealed(2)
	require.NotEqual(t, a, b)
	require.NoError(t, opens(first, a))
	require.NoError(t, opens(second, b))
	require.NoError(t, keys.Learn(2, bytes.Repeat([]byte{4}, seal.SaltSize)))
	require.ErrorIs(t, opens(second, b), seal.ErrWrongKey)
	require.NoError(t, opens(first, a))
}
