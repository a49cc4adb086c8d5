package replication_test

import (
	"testing"
	"time"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestCrashPointsOfDevices is TestCrashPoints for the write path of block volumes, with a quarter
// as many crash points.
func TestCrashPointsOfDevices(t *testing.T) {
	longtest.Skip(t)
	first, want := max(*seed, 1), *points/4
	start, found := time.Now(), &replicationtest.Found{}
	s := first
	for ; found.Points < want && len(found.Violations) == 0; s++ {
		found.Add(replicationtest.Crashes{Seed: s, Points: want - found.Points, Devices: true}.Run(t))
	}
	report(t, found, first, s-1, start)
}
