package replicationtest

import (
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// TestRotInAnIdleJournalIsDetected corrupts the last commit of a volume that has been idle for a second,
// and cuts the power. Recovery must not take that for a torn write.
func TestRotInAnIdleJournalIsDetected(t *testing.T) {
	for _, overlapped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			tuning, fs, rng := defaultTuning, NewDisk(t, 1), rand.New(rand.NewPCG(1, 0))
			tuning.WriteAhead = overlapped
			h := newHistory(t, rng, fs, "node", tuning)
			defer h.Stop()
			scan := func() (sum journal.Summary) {
				_, _, err := h.journalByte(fs.Image(rng, faultfs.LoseAll, nil), rng,
					func(s journal.Summary) (_, _ journal.LSN) { sum = s; return 0, 0 })
				require.NoError(t, err)
				return sum
			}
			_, err := h.vol.Create(h.caller(), h.ino(""), "file", cachefs.Node{Mode: syscall.S_IFREG | 0o640})
			require.NoError(t, err)
			h.sync()
			last := scan()
			require.Less(t, last.SyncedEnd, last.End)

			time.Sleep(1100 * time.Millisecond)
			marked, image := scan(), fs.Image(rng, faultfs.LoseAll, nil)
			name, off, err := h.journalByte(image, rng, func(journal.Summary) (_, _ journal.LSN) {
				return last.SyncedEnd, last.SyncedEnd + 1
			})
			require.NoError(t, err)
			require.NoError(t, image.Flip(name, off, 0))
			_, _, err = h.journalByte(image, rng, func(journal.Summary) (_, _ journal.LSN) { return 0, 0 })
			require.ErrorAs(t, err, new(*journal.DamageError))

			time.Sleep(5 * time.Second)
			require.Equal(t, marked.End, scan().End, "an idle journal keeps growing")
		})
	}
}
