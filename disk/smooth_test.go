package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestWriteSmoothly(t *testing.T) { testDirectWrites(t, (*DirectWriter).WriteSmoothly) }

func TestPiecesEndOnASlowOrFailingDisk(t *testing.T) {
	for name, c := range map[string]struct {
		latency time.Duration
		err     error // of the third piece
		pieces  int
	}{
		"fast":    {latency: time.Millisecond, pieces: 8},
		"slow":    {latency: smoothingLimit/3 + 1, pieces: 3},
		"failing": {err: unix.EIO, pieces: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			done, err := inPieces(make([]byte, 8*pieceBytes), 0, func(b []byte, off int64) (int, error) {
				if time.Sleep(c.latency); off == 2*pieceBytes && c.err != nil {
					return 0, c.err
				}
				return len(b), nil
			})
			require.ErrorIs(t, err, c.err, name)
			require.Equal(t, c.pieces*pieceBytes, done, name)
		})
	}
}
