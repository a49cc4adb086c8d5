//go:build planted

package snapshot_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs injects one bug at a time into the frozen state code and checks that the named
// test fails. T1 bugs make a snapshot differ from the volume at its point in time. T4 bugs make
// local I/O wait for the bucket. Run it with `make planted`.
func TestPlantedBugs(t *testing.T) {
	const store, pointInTime = "../../cachefs/store/", "../cold -run TestSnapshotIsPointInTime"
	const sim = "../cold -run TestFrozenSimulation -seeds 1000"
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"T1 freeze does not wait for acknowledged writes", pointInTime, "freeze.go", "m.Sync(ctx)", "ctx.Err()"},
		{"T1 the live state is uploaded", pointInTime, "send.go", "= image{st, ctx, q}", "= q.cfg.Replica.Store().Exporter"},
		{"T1 overwritten data is not preserved",
			store + " -run TestFrozenStates", store + "apply.go", "s.Freezer.preserve(entries)", ""},
		{"T1 a restart frees the slots of frozen states", store + " -run TestFreedSlotsStayFrozen", store + "undolog.go",
			"return l.adopt(last)", "defer clear(l.slots); return l.adopt(last)"},
		{"T1 a matching checksum alone is trusted", store + " -run TestFrozenBlockOfTheSameChecksum",
			store + "frozenstate.go", "inArena.Without(changed)", "inArena.Or(inArena.And(changed))"},
		{"T1 the undo log is not synced", "../../internal/replication -run TestCrashPointsOfSnapshots -points 10000",
			store + "undolog.go", "err := l.file.SyncData()", "err := error(nil)"},
		{"T1 the origin is released while a frozen state needs it",
			sim, "../cold/origin.go", " || len(s.Freezer.Frozen()) > 0", ""},
		{"T1 an earlier state is stored after a later one", ". -run TestAnEarlierStateIsNeverStoredLater",
			"../upload/begin.go", "checkOrder(base.Position, cfg.Store.Position())", "error(nil)"},
		{"T1 a pin moves to an earlier state", "../cold -run TestAPinNeverMovesToAnEarlierState", "../cold/pin.go",
			"pinned.Position.After(newest.Position)", "false"},
		{"T4 the store is blocked during the upload", "../cold -run TestNothingWaitsForTheBucket", "send.go",
			"entry, err = upload.Run(ctx, cfg)", "err = q.cfg.Replica.Still(ctx, func(*store.Store) (err error) " +
				"{ entry, err = upload.Run(ctx, cfg); return err })"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			edit := planted.Edit{File: bug.file, Old: bug.old, New: bug.new}
			out := planted.Run(t, ".", []planted.Edit{edit}, strings.Fields("-failfast "+bug.test)...)
			require.Contains(t, out, "--- FAIL: Test")
		})
	}
}
