package wire

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/replication/consensus"
)

func TestLinkCheckBytes(t *testing.T) {
	want := consensus.LinkCheck{Response: true, Quorum: true, Tick: 1, Term: 2, Last: 3, LastTerm: 4, Failed: []uint64{5}}
	b := EncodeLinkCheck(want)
	require.Equal(t, "01000101"+"0100000000000000"+"0200000000000000"+"0300000000000000"+"0400000000000000"+"05", hex.EncodeToString(b[:37]))
	require.Equal(t, make([]byte, 16384-37), b[37:])
	m, _, err := Decoder{}.Decode(FrameLinkCheck, 1, b)
	require.NoError(t, err)
	require.Equal(t, &want, m.LinkCheck)
	_, _, err = Decoder{}.Decode(FrameLinkCheck, 1, b[:100])
	require.ErrorIs(t, err, ErrMessage)
}
