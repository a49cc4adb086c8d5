package session

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// TestReadBesideADrop reads a file of 100 bytes after another mount has changed its size.
func TestReadBesideADrop(t *testing.T) {
	const ino meta.Ino = 2
	for name, c := range map[string]struct {
		raised, size    uint64 // raised is 0 without a drop
		dropping        bool   // the drop has not ended
		overlaps, holds bool   // holds: later drops wait beyond the READ
	}{
		"grown":                    {size: 200},
		"shrunk":                   {size: 50, holds: true},
		"grown during a drop":      {raised: 100, size: 200, dropping: true, overlaps: true},
		"shrunk during a drop":     {raised: 100, size: 50, dropping: true, overlaps: true},
		"grown after a drop":       {raised: 150, size: 200, overlaps: true},
		"raised by a drop":         {raised: 200, size: 200},
		"raised too far by a drop": {raised: 300, size: 200, holds: true},
	} {
		t.Run(name, func(t *testing.T) {
			inodes := newRemoteInodes(false, nil)
			attr := cachefs.Attr{Ino: ino, Size: 100}
			in, _ := inodes.record(&attr)
			in.given = in.changes
			if c.raised > 0 {
				_, end := inodes.beginDrop(ino)
				if inodes.raising(ino, c.raised); !c.dropping {
					end()
				}
			}
			before := *in
			attr.Size = c.size
			inodes.record(&attr)
			require.Equal(t, c.overlaps, in.revalidated(&before, c.size))
			inodes.applied(ino, 0)
			require.Equal(t, c.holds, !in.loweredBy.IsZero())
		})
	}
}

func TestDropsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inodes := newRemoteInodes(false, nil)
		in, endFirst := inodes.beginDrop(2)
		second := make(chan func(), 1)
		go func() {
			_, end := inodes.beginDrop(2)
			second <- end
		}()
		synctest.Wait()
		require.Empty(t, second)
		endFirst()
		endSecond := <-second
		require.NotNil(t, in.dropped)
		endSecond()
		require.Nil(t, in.dropped)
	})
}
