package transport

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASmallResponseTakesOneWrite(t *testing.T) {
	const blockBytes, trailerBytes = 4096, 16
	var writes []int
	w := &responseWriter{send: func(parts ...[]byte) error {
		writes = append(writes, len(slices.Concat(parts...)))
		return nil
	}}
	w.begin(Header{})
	_, err := w.Write(make([]byte, blockBytes))
	require.NoError(t, err)
	require.NoError(t, w.end(nil))
	require.Equal(t, []int{2*headerBytes + blockBytes + trailerBytes}, writes)
}
