//go:build planted

package rules

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs breaks each invariant of replication in a cluster, and checks that the
// invariant's test fails.
func TestPlantedBugs(t *testing.T) {
	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"two servers of one directory", "TestADirectoryHasOneServer", "cluster/node/copies/assign.go", "!ofPods[dir]", "true"},
		{"a force deletion on one failure signal", "TestFailoverNeedsTwoSignals", "cluster/controller/rules/nodes.go",
			"silent >= min(minSilence, p.LostAfter/2)", "silent >= 0"},
		{"a guard that can always be evicted", "TestGuardsAreEvictedOneAtATime", "cluster/controller/rules/guards.go", "len(p.Blocking(node)) == 0", "true"},
		{"an epoch issued twice", "TestNoEpochTwice", "cluster/node/ledger/epochs.go", "r.Grant != read.Grant || ", ""},
		{"two shutdown permits at once", "TestOneShutdownPermitAtATime", "sidecar/internal/host/permit.go",
			"p.leaving.Load()", "false"},
		{"the Volume object overrides the log", "TestRolledBackVolumeIsRepaired", "cluster/node/ledger/objects.go",
			"volume.Behind(o, r.Object)", "o.Status.Generation < r.Object.Status.Generation"},
		{"a node's CA signs for another node", "TestPeerMayActOnlyForItsOwnNode",
			"sidecar/internal/clusterview/clusterview.go", "p.Node != m.Node", "false"},
		{"data deleted by directory name", "TestGarbageIsDeletedByReplicaID", "cluster/node/copies/sweep.go", "!slices.Contains(ids, id)", "ids == nil"},
		{"data deleted with the object", "TestOnlyATombstoneDeletes", "cluster/node/copies/sweep.go", " && tombstones[i].Purge", ""},
	} {
		t.Run(bug.name, func(t *testing.T) {
			out := planted.Run(t, root, []planted.Edit{{File: bug.file, Old: bug.old, New: bug.new}},
				filepath.Join(root, filepath.Dir(bug.file)), "-run", bug.test)
			require.Contains(t, out, "--- FAIL: "+bug.test)
		})
	}
}
