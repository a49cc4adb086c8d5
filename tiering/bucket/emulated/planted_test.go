//go:build planted

package emulated_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs injects one bug at a time into the protocol, and checks that the simulations fail.
func TestPlantedBugs(t *testing.T) {
	for _, bug := range []struct{ name, file, old, new string }{
		{"a higher ballot is ignored", "write.go", "compare(w.ballot) > 0", "compare(w.ballot) > 1"},
		{"an accepted version is ignored", "write.go", ":= all.highest(accept, commit)", ":= all.highest(commit)"},
		{"readers use an accepted version", "register.go", "all.highest(commit)", "all.highest(accept, commit)"},
		{"a prune deletes the chosen content", "write.go", " || e == chosen.content()", ""},
		{"a writer trusts its listing", "write.go", "w.end.store.Head(ctx, w.keyOf(e))", "0, error(nil)"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			out := planted.Run(t, ".", []planted.Edit{{File: bug.file, Old: bug.old, New: bug.new}},
				"-failfast", "-run", "TestSimulationOfARegister", "-seeds", "10000")
			require.Contains(t, out, "--- FAIL: Test")
		})
	}
}
