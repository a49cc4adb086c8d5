//go:build planted

package rules

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs breaks each invariant of replication and of claims in a cluster, and checks
// that the invariant's test fails.
func TestPlantedBugs(t *testing.T) {
	root, err := filepath.Abs("../../../..")
	require.NoError(t, err)
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"two servers of one directory", "TestADirectoryHasOneServer", "internal/cluster/node/internal/replicas/assign.go", "!ofPods[dir]", "true"},
		{"a force deletion on one failure signal", "TestFailoverNeedsTwoSignals", "internal/cluster/controller/rules/nodes.go",
			"silent >= min(minSilence, p.LostAfter/2)", "silent >= 0"},
		{"a force deletion on the pod's report alone", "TestABlockedPodIsMovedOnlyIfThatHelps", "internal/cluster/controller/rules/rescue.go",
			" && (link != nil || !local)", ""},
		{"a guard that can always be evicted", "TestGuardsAreEvictedOneAtATime", "internal/cluster/controller/rules/guards.go", "len(p.Blocking(node)) == 0", "true"},
		{"an epoch issued twice", "TestNoEpochTwice", "internal/cluster/node/ledger/epochs.go", "r.Grant != read.Grant || ", ""},
		{"two shutdown permits at once", "TestOneShutdownPermitAtATime", "sidecar/internal/host/permit.go",
			"p.leaving.Load()", "false"},
		{"the Volume object overrides the log", "TestRolledBackVolumeIsRepaired", "internal/cluster/node/ledger/objects.go",
			"volume.Behind(o, r.Object)", "o.Status.Generation < r.Object.Status.Generation"},
		{"a node's CA signs for another node", "TestPeerMayActOnlyForItsOwnNode",
			"sidecar/internal/clusterview/clusterview.go", "p.Node != m.Node", "false"},
		{"data deleted by directory name", "TestGarbageIsDeletedByReplicaID", "internal/cluster/node/internal/replicas/sweep.go", "!slices.Contains(ids, id)", "ids == nil"},
		{"data deleted with the object", "TestOnlyATombstoneDeletes", "internal/cluster/node/internal/replicas/revive.go", " && tombstones[i].Purge", ""},
		{"a claim gets a Volume with another ID", "TestAClaimGetsOnlyItsOwnVolume", "internal/cluster/node/pvc.go",
			"case err != nil || !c.handle.Names(o):", "case err != nil:"},
		{"a claim gets another namespace's Volume", "TestAClaimGetsOnlyItsOwnVolume", "internal/cluster/node/pvc.go",
			"ctx, c.object.Namespace, c.handle.Name)", "ctx, c.handle.Namespace, c.handle.Name)"},
		{"a bound claim is provisioned again", "TestABoundClaimNeverGetsANewVolume", "internal/cluster/controller/claims/claims.go",
			`c.Spec.VolumeName == "" && `, ""},
		{"a missing claim deletes data", "TestOnlyAReleasedPVDeletesData", "internal/cluster/controller/claims/reclaim.go",
			"pv.Status.Phase == corev1.VolumeReleased", "true"},
		{"a missing workload deletes a claim's data", "TestAClaimOutlivesItsWorkload", "internal/cluster/controller/rules/state.go",
			`o.Spec.Claim != ""`, "false"},
		{"a guest starts on an unserved mount", "TestAGuestOfAnOwnerThatNeverStarted", "internal/cluster/node/share.go", " && s.now", ""},
		{"another node takes a volume from a guest", "TestAClaimInUseIsRefused", "internal/cluster/node/guests.go",
			"len(users) == 0", "owner == nil"},
		{"a claim reports a size too early", "TestAClaimGrowsOnlyAfterItsFileSystem", "internal/cluster/controller/claims/expand.go",
			"!p.InUse(o)", "true"},
		{"a clone binds without its data", "TestACloneIsBoundOnlyWithItsData", "internal/cluster/controller/claims/source.go",
			"!a.Is(volume.AwaitingData) && ", ""},
		{"a source is released during the restore", "TestASourceOutlivesItsVolumeSnapshot",
			"internal/cluster/controller/internal/datasource/volumes.go", " && !needs.ReadsSource(o)", ""},
		{"a source is released without a report", "TestASourceIsReleasedOnlyOnTheReportsOfAllReplicas",
			"internal/cluster/controller/rules/needs.go", " || !r.Independent", " || r.Full"},
		{"a lost pin stays lost", "TestALostPinComesBack", "internal/cluster/controller/internal/datasource/pins.go",
			`o.Status.Source.ID == ""`, "true"},
		{"a missing pin permits a deletion", "TestADeletionWaitsForALazyRestoreWithoutItsPin",
			"internal/cluster/controller/internal/access/access.go", "protection.NewGuard(c.Live, namespace)", `protection.NewGuard(c.Live, "other")`},
		{"retention ignores contents", "TestRetentionSparesWhatIsNeeded", "internal/cluster/controller/internal/access/access.go",
			"protection.NewGuard(c.Live, namespace)", `protection.NewGuard(c.Live, "other")`},
		{"a content's pin stays lost", "TestAContentHoldsOffTheRetentionOfOtherClusters",
			"internal/cluster/controller/internal/datasource/contentpins.go", "if inventory.Managed(need.Group) {", "if true {"},
		{"a key is dropped with its class", "TestAKeyIsDroppedOnlyIfNoSnapshotCanNeedIt", "internal/cluster/controller/rules/needs.go",
			`if class != "" {`, "if false {"},
		{"a key without a backup is not rewrapped", "TestTheKeyOfARestoreInProgressIsRewrapped",
			"internal/cluster/controller/internal/rewrap/rewrap.go", "if exists[name] {", "if exists[name] || need.By.Kind != needs.KindPurged {"},
		{"a tombstone does not keep its class", "TestAClassThatIsNeededIsKept", "webhook/admission/classinuse.go",
			"h.mode == webhook.Node", "h.mode == webhook.Node && false"},
		{"an undeleted clone is abandoned", "TestAnUndeletedVolumeIsNotAbandoned", "internal/cluster/controller/claims/provision.go",
			"volume.IsRevived(o)", "false"},
		{"a clone's size is checked only once", "TestACloneOfAGrownSourceIsRefused",
			"internal/cluster/controller/internal/datasource/replica.go", "r.checkFitOfVolume(o, from)", "error(nil)"},
		{"a content bypasses the grant", "TestAnotherNamespaceNeedsAGrant", "internal/cluster/controller/internal/datasource/resolve.go",
			"r.checkGrant(ctx, h.Namespace, o)", "r.checkGrant(ctx, o.Namespace, o)"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			tests := strings.Replace(filepath.Dir(bug.file), "internal/access", "snapshots", 1)
			out := planted.Run(t, root, []planted.Edit{{File: bug.file, Old: bug.old, New: bug.new}},
				filepath.Join(root, tests), "-run", bug.test)
			require.Contains(t, out, "--- FAIL: "+bug.test)
		})
	}
}
