//go:build planted

package simulation

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs removes every defense against one loss at a time, and checks that the simulation
// reports a violation within 1,000 seeds.
func TestPlantedBugs(t *testing.T) {
	root, err := filepath.Abs("../../../../..")
	require.NoError(t, err)
	const (
		controller = "internal/cluster/controller/"
		datasource = controller + "internal/datasource/"
		simulation = controller + "internal/simulation/"
	)
	replace := func(file, old, new string) planted.Edit { return planted.Edit{File: file, Old: old, New: new} }
	// The rest of the guard stays, so that only the planted bug can cause the violation.
	unguarded := func(which string) planted.Edit {
		return replace(controller+"internal/protection/protection.go", "if applies(need) &&", "if !("+which+") && applies(need) &&")
	}
	noSourceGuard := unguarded("!need.Unresolved")
	for _, bug := range []struct {
		name, violates string
		edits          []planted.Edit
	}{
		{"a missing pin releases the source of a lazy clone", "can be (read|completed)", []planted.Edit{noSourceGuard,
			replace(datasource+"volumes.go", "case releasable(o):", "case releasable(o) || r.lacksPin(ctx, o):"),
			replace(datasource+"pins.go", "// unpin drops", `func (r *Volumes) lacksPin(ctx context.Context, o *v1alpha1.VolumeObject) bool {
				if o.Status.Phase != v1alpha1.VolumeReady || o.Status.Source.ID == "" { return false }
				source := o.Status.Source
				added, _ := r.Inventory(o.Namespace, o.Spec.Class).EnsurePin(ctx, pack.Volume(source.ID), pack.Number(source.Number), o.ID(), "")
				return added
			}
			// unpin drops`)}},
		{"a schedule omits unused volumes", "covers every volume", []planted.Edit{
			replace(controller+"snapshots/classschedule.go", "return !volume.NeedsBackup(o) ||", "return !c.state.InUse(o) || !volume.NeedsBackup(o) ||")}},
		{"a pod keeps its lost device", "lost its device is replaced", []planted.Edit{
			replace(controller+"rules/pods.go", "if p.DeviceLost(pod) &&", "if false &&")}},
		{"the pin of an unmounted claim stays lost", "can be (read|completed)", []planted.Edit{noSourceGuard,
			replace(datasource+"pins.go", `o.Status.Source.ID == ""`, "true")}},
		{"a key is dropped although snapshots need it", "can be read", []planted.Edit{
			replace("volume/needs/keys.go", `usedBucket || !classExists || url != ""`, `_, _ = usedBucket, classExists; url != ""`),
			replace("volume/needs/keys.go", `source != ""`, "false"),
			replace("volume/needs/keys.go", "range o.Status.Volumes", "range o.Status.Volumes[:0]")}},
		{"retention deletes the snapshot of a content", "every ready VolumeSnapshot can be read", []planted.Edit{
			unguarded("need.By.IsContent()"),
			replace("tiering/inventory/guard.go", "if Managed(g.Name) {", "if true {")}},
		{"a key without a backup is not rewrapped", "can be read", []planted.Edit{
			replace(controller+"internal/rewrap/rewrap.go", "if exists[name] {", "if exists[name] || need.By.Kind != needs.KindPurged {")}},
		{"an earlier state becomes the newest snapshot", "never holds an earlier state", []planted.Edit{
			replace("tiering/upload/order.go", "!stored.After(next)", "!stored.After(next) || true")}},
		{"a clone's size is checked only once", "as large as its content", []planted.Edit{
			replace(datasource+"replica.go", "r.checkFitOfVolume(o, from)", "error(nil)"),
			replace(simulation+"kubelet_test.go", "source.Spec.Size > o.Spec.Size", "false")}},
		{"a pin outlives its node", "pin", []planted.Edit{
			replace(datasource+"pins.go", " || pack.IsOriginPin(pin, pack.Volume(o.ID()))", ""),
			replace(controller+"rules/needs.go", "requestUnpin(o, o.ID())", "")}},
		{"a class in use can be deleted", "a class that a Volume uses is kept", []planted.Edit{
			replace("webhook/admission/classinuse.go", "ok && !builtInServes(req.Name, objects)", "ok && objects.Volumes == nil")}},
		{"a guard can always be evicted", "no drain breaks a quorum", []planted.Edit{
			replace(controller+"rules/guards.go", "len(p.Blocking(node)) == 0", "true")}},
		{"a cordoned pool keeps its replicas", "replaces the node pool", []planted.Edit{
			replace(controller+"rules/replicas.go", "case n.Cordoned() && p.poolIsCordoned(o):", "case false:")}},
		{"a shared zone is not corrected", "loss of a zone", []planted.Edit{
			replace(controller+"rules/misplaced.go", "case p.crowdingChange(o, node, zone) >= 0:", "case true:")}},
		{"the Volume of an unbound claim leaks", "no object remains", []planted.Edit{
			replace(controller+"claims/provision.go", "!unused || o.DeletionTimestamp != nil", "!unused || o.DeletionTimestamp == nil")}},
		{"a PersistentVolume that is deleted first leaks its Volume", "no object remains", []planted.Edit{
			replace(controller+"claims/reclaim.go", "released && !p.deleteVolume(pv)", "released && pv.DeletionTimestamp == nil && !p.deleteVolume(pv)")}},
		{"the cache of pods decides that a client is gone", "stays a client", []planted.Edit{
			replace(controller+"rules/clients.go", "clientGoneAfter = 5 * time.Second", "clientGoneAfter = 0"),
			replace(controller+"clients.go", "!hasEnded(ctx, live, update.Namespace, c)", "false")}},
		{"a revert does not wait for its safety snapshot", "can be undone", []planted.Edit{
			replace(controller+"internal/revert/phases.go", "v1alpha1.RevertSaving), nil", "v1alpha1.RevertVerifying), nil")}},
		{"a pod is admitted during a revert", "revert", []planted.Edit{
			replace("volume/admission.go", `Writing", row{wait,`, `Writing", row{yes,`)}},
		{"a restore of etcd leaves a revert unfinished", "revert", []planted.Edit{
			replace("volume/revert.go", "o.Status.Revert = *s.DeepCopy()", "")}},
		{"a restore of etcd repeats a revert", "one request reverts once", []planted.Edit{
			replace("volume/revert.go", "SetReverts(o, max(o.Reverts(), seen.Reverts()))", ""),
			replace("volume/revert.go", "o.Reverts() < seen.Reverts() || ", "")}},
		{"a group is frozen without holds", "one point in time", []planted.Edit{
			replace("tiering/group/take.go", "if len(holds) > 1 {", "if len(holds) > 2 {")}},
		{"an import needs no grant", "without a grant", []planted.Edit{
			replace("volume/pvc/source.go", "checkAnnotation(v1alpha1.AnnotationHandOverTo,", "checkAnnotation(v1alpha1.AnnotationCloneTo,")}},
		{"a lost zone suspends failover", "writes resume", []planted.Edit{
			replace(controller+"rules/outages.go", "len(lost) == 1 &&", "len(lost) == 9 &&")}},
		{"a lost zone is rebuilt", "is not rebuilt", []planted.Edit{
			replace(controller+"rules/replicas.go", " || p.awaitsZone(node)", "")}},
		{"an isolated pod stays", "writes resume", []planted.Edit{
			replace(controller+"rules/blocked.go", "s.index().blocked[node]", "nil")}},
		{"a pod stays on a slow disk", "writes resume", []planted.Edit{
			replace(controller+"rules/rescue.go", "disk.Failed", "false")}},
		{"an unreachable replica stays", "replica is replaced", []planted.Edit{
			replace(controller+"rules/replicas.go", "p.Obstructed(o, m).Cause != CauseNone", "false")}},
		{"an isolated controller keeps its Lease", "hands over", []planted.Edit{
			replace(controller+"passes.go", "p.decider.ShouldHandOver()", "false")}},
		{"an isolated controller places volumes", "missing reports", []planted.Edit{
			replace(controller+"rules/replicas.go", "if p.isolated {", "if false {")}},
		{"a demotion does not wait for a revert", "a demotion loses nothing", []planted.Edit{
			replace(controller+"internal/standby/request.go", "case refusal != nil:", "case refusal != nil && role != v1alpha1.SiteActive:")}},
		{"a demotion stores no final snapshot", "loses nothing", []planted.Edit{
			replace(controller+"internal/standby/demotion.go", " && s.o.Status.Epoch == s.status.PromotedEpoch", "")}},
		{"a superseded volume admits pods", "only the active site admits pods", []planted.Edit{
			replace("volume/admission.go", `"superseded", row{no,`, `"superseded", row{yes,`),
			replace(controller+"internal/standby/observe.go", ".Err().Error()", ".Why")}},
		{"a class switches buckets without a copy", "can be read", []planted.Edit{
			replace(controller+"internal/bucketmove/steps.go", "err = j.copy(ctx, true)", "err = nil")}},
		{"a move keeps an outdated catalog", "can be read", []planted.Edit{
			replace("tiering/move/move.go", "case to.catalog == nil || from.supersedes(to, m.cfg.FromURL):", "case to.catalog == nil:"),
			replace("tiering/move/move.go", "|| to.descendsFrom(from):", "|| to.catalog != nil:")}},
		{"a move ignores the writes during its last step", "can be read", []planted.Edit{
			replace(simulation+"bucket_test.go", "err == nil && r.w.isPaused(r.ref)", "false")}},
		{"a class drops the bucket of its Snapshots", "every stored Snapshot", []planted.Edit{
			replace("webhook/admission/classinuse.go", "find(needs.UseListing); ok", "find(needs.UseListing); ok && false")}},
		{"retention counts the groups of another cluster", "others are left alone", []planted.Edit{
			replace("tiering/inventory/local.go", "return all", "return all || true"),
			replace(controller+"snapshots/retention.go", "return g.Has(pack.Volume(v.ID))", "return g.Has(pack.Volume(v.ID)) || true")}},
		{"the newest volume of a name is the latest", "never a drill", []planted.Edit{
			replace("tiering/resolve/resolve.go", "if existsHere ||", "if true || existsHere ||")}},
		{"a recreated namespace inherits", "others are left alone", []planted.Edit{
			replace(controller+"snapshots/identity.go", "g.Owner.NamespaceUID == string(namespace.UID)", "g.Owner.Cluster == a.state.Site")}},
		{"retention ignores a requested restore", "keeps its source", []planted.Edit{
			replace(controller+"internal/protection/protection.go", "objects.Requests = requests", "_ = requests"),
			replace("volume/needs/snapshots.go", "need.setFrom(cmp.Or(o.Status.RestoredFrom, o.Spec.From))", "")}},
		{"a clone starts empty", "no claim gets an empty", []planted.Edit{
			replace(datasource+"replica.go", `worker == "" && NeverWritten(from)`, `worker == "" && from != nil`)}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			want := `violation of "[^"]*` + bug.violates
			out := planted.Run(t, root, bug.edits, "-ldflags=-w", filepath.Join(root, simulation), "-run", "^TestSimulation$",
				"-seeds=1000", "-until", want)
			require.Regexp(t, want, out)
			t.Log(regexp.MustCompile(`seed \d+: violation.*`).FindAllString(out, -1))
		})
	}
}
