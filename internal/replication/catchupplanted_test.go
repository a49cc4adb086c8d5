//go:build planted

package replication_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The simulation also uses these bugs.
var (
	logOnlyInMemory   = edit{"internal/replication/recordlog/applied.go", "\tl.Retained.evict(base, term, entries)\n", "\t_ = term\n"}
	neverThrottled    = edit{"internal/replication/recordlog/owner.go", "\tl.Throttle.charge(it.Size())\n", ""}
	keptContentIsRead = edit{"internal/replication/catchup/filler.go", "\tif free, err := f.FreeSpace();",
		"\t_, _ = f.Scrub(ctx, 0)\n\tif free, err := f.FreeSpace();"}
	nothingHasChanged = edit{"cachefs/store/missing.go", "if atOrBefore(p.since, at) {", "if true {"}
	roundTripPerChunk = edit{"internal/replication/catchup/rebuild.go", "= 256\n", "= 1\n"}
)

// TestPlantedInCatchUp disables one catch-up mechanism at a time, and checks that the named test
// fails.
func TestPlantedInCatchUp(t *testing.T) {
	const core = "internal/replication/"
	for _, bug := range []struct {
		name, test string
		edit       edit
	}{
		{"the log is kept only in memory", "TestCatchUpFromTheRetainedLog", logOnlyInMemory},
		{"no log is retained during a state transfer", "TestOneStateTransferUnderLoad",
			edit{core + "recordlog/retained.go", "match < start && holding &&", "match < start && holding && false &&"}},
		{"the owner is never throttled", "TestFlowControl", neverThrottled},
		{"the owner waits for a very slow follower", "TestFlowControl",
			edit{core + "internal/flow/flow.go", "\tif f.ignored {\n", "\tif false {\n"}},
		{"kept content is read before a replica is in sync", "TestKeptContentIsNotReadFirst", keptContentIsRead},
		{"a rebuild takes a round trip for each chunk", "TestRebuildIsBatched", roundTripPerChunk},
		{"a learner does not pin its origin", "TestARestoreSurvivesTheLossOfItsFirstNode",
			edit{"tiering/cold/adopt.go", "o.Pin, t.cfg.Name); err != nil {\n\t\treturn err\n", "\"copy\", t.cfg.Name); err != nil {\n\t\treturn err\n"}},
		{"a changed block is read from the origin", "TestAChangedBlockIsNotReadFromTheOrigin", nothingHasChanged},
		{"every replica downloads the origin", "TestARestoreSurvivesTheLossOfItsFirstNode",
			edit{core + "catchup/downloaded.go", "return f.Log.Alone() || ", "return f.Replica.ID != 0 || "}},
		{"a follower is sent its whole backlog", "TestASlowFollowerIsNotFlooded",
			edit{core + "recordlog/window.go", "LogBytes*3/4", "LogBytes*100"}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			require.Contains(t, runPlanted(t, ".", bug.test, []edit{bug.edit}), "--- FAIL: "+bug.test)
		})
	}
}
