package replication_test

import (
	"testing"
	"time"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/replication/replicationtest"
)

// TestCrashPointsOfSnapshots is TestCrashPoints with frozen states, of files and of block volumes in turn: each
// that was answered is there after the crash, and is the volume at its moment.
func TestCrashPointsOfSnapshots(t *testing.T) {
	longtest.Skip(t)
	first, want := max(*seed, 1), *points/2
	start, found := time.Now(), &replicationtest.Found{}
	s := first
	for ; found.Points < want && len(found.Violations) == 0; s++ {
		found.Add(replicationtest.Crashes{Seed: s, Points: want - found.Points, Snapshots: true, Devices: s%2 == 0,
			StopEarly: true}.Run(t))
	}
	report(t, found, first, s-1, start)
}
