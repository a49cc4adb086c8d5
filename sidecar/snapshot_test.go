package sidecar

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// TestOneSnapshotAtATime: the next snapshot waits for one that is just ending, and is refused by one that goes on.
func TestOneSnapshotAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &snapshots{running: map[string]*making{}}
		first, end, err := s.begin(t.Context(), "data-db-0", false)
		require.NoError(t, err)
		_, _, err = s.begin(t.Context(), "data-db-0", false)
		require.ErrorContains(t, err, "is being made already")
		_, endOther, err := s.begin(t.Context(), "data-db-1", false)
		require.NoError(t, err)
		endOther()
		go func() {
			synctest.Wait() // until the next one waits
			end()
		}()
		second, end, err := s.begin(t.Context(), "data-db-0", false)
		require.NoError(t, err)
		require.Error(t, first.Err())
		go func() {
			<-second.Done()
			end()
		}()
		s.end()
		_, _, err = s.begin(t.Context(), "data-db-0", false)
		require.ErrorContains(t, err, "ending")
	})
}
