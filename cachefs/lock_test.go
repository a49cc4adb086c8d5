package cachefs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

// TestReadsContinueWhileAWriteIsPrepared checks FS.mu when a write takes its timestamp, which is
// between its metadata lookups.
func TestReadsContinueWhileAWriteIsPrepared(t *testing.T) {
	d, _ := newDevice(t, 1<<20)
	var readable []bool
	d.fs.cfg.Now = func() time.Time {
		ok := d.fs.mu.TryRLock()
		if readable = append(readable, ok); ok {
			d.fs.mu.RUnlock()
		}
		return time.Now()
	}
	require.NoError(t, d.Write(nil, 0, make([]byte, record.BlockSize)))
	_, err := d.fs.Write(&Caller{}, d.ino, 0, make([]byte, record.BlockSize), false)
	require.NoError(t, err)
	require.Equal(t, []bool{true, true}, readable)
}
