package replication_test

import (
	"testing"
	"time"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestCrashPointsOfSnapshots is TestCrashPoints with frozen states, alternating between file system
// and block volumes. Every acknowledged frozen state must survive the crash and match the volume at
// the point in time when it was taken.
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
