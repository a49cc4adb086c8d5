//go:build planted

package snapshot_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs puts one bug at a time into frozen states, and the test beside it must find that. T1: a
// snapshot is not of its moment. T4: local I/O waits for the bucket. `make planted` runs it.
func TestPlantedBugs(t *testing.T) {
	const store, moment = "../../cachefs/store/", "../cold -run TestSnapshotIsOfItsMoment"
	const sim = "../cold -run TestFrozenSimulation -seeds 1000"
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"T1 what was answered is not waited for", moment, "freeze.go", "m.Sync(ctx)", "ctx.Err()"},
		{"T1 the live state is uploaded", moment, "send.go", "image{st, ctx, q}", "q.cfg.Replica.Store()"},
		{"T1 nothing is preserved", store + " -run TestFrozenStates", store + "apply.go", "s.preserve(entries)", ""},
		{"T1 a restart forgets kept slots", store + " -run TestFreedSlotsStayFrozen", store + "reclaim.go",
			"s.parkOld()", ""},
		{"T1 the checksum alone is believed", store + " -run TestFrozenBlockOfTheSameChecksum",
			store + "frozenstate.go", "inArena.Without(changed)", "inArena.Or(inArena.And(changed))"},
		{"T1 the undo log is not synced", "../../sidecar/replication -run TestCrashPointsOfSnapshots -points 10000",
			store + "undolog.go", "err := l.file.SyncData()", "err := error(nil)"},
		{"T1 the origin goes before a frozen state", sim, "../cold/origin.go", " || len(s.Frozen()) > 0", ""},
		{"T4 the store stands still for the upload", "../cold -run TestNothingWaitsForTheBucket", "send.go",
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
