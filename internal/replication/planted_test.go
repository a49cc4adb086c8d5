//go:build planted

package replication_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// edit replaces one unique piece of text in a source file.
type edit struct{ file, old, new string }

// TestPlantedBugs injects bugs into the code, one per build (go test -overlay). The crash tests
// must find each bug within 20,000 crash points, or 5,000 for TestRotInTheLastBatch. Building the
// package once per bug takes minutes, so the test has a build tag; `make planted` runs it.
func TestPlantedBugs(t *testing.T) {
	const points, rot = "TestCrashPoints", "TestRotInTheLastBatch"
	const core, journal, store, fs = "internal/replication/", "internal/replication/journal/", "cachefs/store/", "cachefs/"
	for _, bug := range []struct {
		name  string
		test  string // the test that must find the bug
		edits []edit
	}{
		{"records are committed before the journal is synced", points, []edit{
			{core + "consensus/alone.go", "\t\tc.unwritten = 0\n", "\t\tc.unwritten, c.log.hard.Commit = 0, c.log.last()\n\t\tc.commitAll(c.log.entries[c.delivered-c.log.base:], out)\n"}}},
		{"fsync is acknowledged before the journal is synced", points, []edit{
			{core + "commit.go", "\tlsn, err := d.Sync()\n", "\tlsn, err := d.journal.End(), error(nil)\n\tgo d.Sync()\n"}}},
		{"recovery starts from the store's index, not from the checkpoint", points, []edit{
			{core + "recordlog/load.go", "\tfrom := l.replica.Dir.Checkpoint()\n", "\tfrom := l.replica.Store().Position()\n"},
			{store + "store.go", "\ts.position = s.cfg.Checkpoint\n\tif b, ok, err = s.Get(responsesKey)", "\ts.position.Index = s.opened\n\tif b, ok, err = s.Get(responsesKey)"}}},
		{"a corrupt acknowledged record is truncated like a torn tail", points, []edit{
			{journal + "syncmark.go", "\tif w.syncMark <= at {\n", "\tif true {\n"}}},
		{"the checkpoint is saved before the metadata is flushed", points, []edit{
			{store + "metadb.go", "\tcase <-flushed:\n", "\tcase <-flushed:\n\tdefault:\n"}}},
		{"a checkpoint releases journal segments with unapplied records", points, []edit{
			{core + "apply/checkpoint.go", "\tneeded := a.log.Retention.NeededFrom()\n", "\tneeded := a.cfg.JournalEnd()\n"}}},
		{"a freed slot is reused before the checkpoint", rot, []edit{
			{store + "apply.go", "s.arena.freed.addBlob(at, o.Blob, b.slot, b.present.Or(b.filled))", "s.arena.release(slotRun{first: b.slot, count: 1})"}}},
		{"the journal is not synced after a process crash", points, []edit{
			{journal + "open.go", "\treturn f.SyncData()\n", "\treturn nil\n"}}},
		{"the journal is synced without the arena content that its frames refer to", points, []edit{
			{core + "recordlog/placer.go", "\tif err := l.replica.Store().Filler.SyncPlaced(); err != nil {\n", "\tif err := error(nil); err != nil {\n"}}},
		{"recovery does not verify the arena content that frames refer to", points, []edit{
			{journal + "walk.go", "; err != nil || !good {\n", "; err != nil || !good && false {\n"}}},
		{"the seal file is not repaired from the journal", points, []edit{
			{store + "redo.go", "\treturn s.db.seals.Repair(all)\n", "\treturn s.db.seals.Repair(all[:0])\n"}}},
		{"a checkpoint does not sync the seal file", points, []edit{
			{store + "apply.go", "err := s.db.seals.Sync()", "err := error(nil)"}}},
		{"seals are written before the metadata is flushed", points, []edit{
			{store + "filing.go", "\tif err := s.db.flush(); err != nil {\n",
				"\t_ = s.db.seals.WriteOut()\n\tif err := s.db.flush(); err != nil {\n"}}},
		{"a commit syncs none of the placed slots", points, []edit{
			{store + "place.go", "\t\ts.arena.placed.add(slot)\n", ""}}},
		{"blocks with acknowledged content are treated as fresh", points, []edit{
			{fs + "fresh.go", "\treturn known && first >= top\n", "\treturn known || first >= top\n"}}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			out := runPlanted(t, ".", bug.test, bug.edits, "-points", "20000")
			require.Contains(t, out, "violations: ", "the test with the planted bug did not build or did not finish")
			if strings.Contains(out, "violations: 0") {
				t.Errorf("the planted bug was not found: %s", regexp.MustCompile(`seeds .*`).FindString(out))
				return
			}
			first := regexp.MustCompile(`(?s)(seeds \d+ to \d+: \d+ crash points).*?(seed \d+: [^\n]*)`).FindStringSubmatch(out)
			require.NotNil(t, first, out)
			t.Logf("found: %s: %s", first[1], first[2])
		})
	}
}

// TestPlantedInJournal injects a bug that shows only after a process crash followed by a power
// failure, both with rare timing. Random crash points find it only occasionally, whereas the
// journal's own test always does.
func TestPlantedInJournal(t *testing.T) {
	notHardened := edit{"internal/replication/journal/open.go",
		"\t\t\terr = w.o.Arena.Harden(f.Group, f.Replica, p.Placed)\n", "\t\t\t_ = p\n"}
	require.Contains(t, runPlanted(t, "./journal", "TestPlaced", []edit{notHardened}), "--- FAIL: TestPlaced")
}

// TestPlantedInPlacer changes placed content before its frame has a sync mark. That needs an
// overwrite within one journal batch, which random histories seldom contain.
func TestPlantedInPlacer(t *testing.T) {
	const test = "TestOverwrittenPlacedContentSurvives"
	noMark := edit{"internal/replication/recordlog/placer.go", "\treturn l.writeSyncMark()\n", "\treturn nil\n"}
	require.Contains(t, runPlanted(t, "./replicationtest", test, []edit{noMark}), "--- FAIL: "+test)
}

// TestPlantedInConcurrentSyncs acknowledges a commit while its arena is still being synced. A sync in memory ends
// too soon for random crash points to find that.
func TestPlantedInConcurrentSyncs(t *testing.T) {
	const test = "TestACommitWaitsForOneSync"
	early := edit{"internal/replication/commit.go", "err = cmp.Or(err, syncPlaced())", "_ = syncPlaced"}
	require.Contains(t, runPlanted(t, ".", test, []edit{early}), "--- FAIL: "+test+"/arena")
}

// TestPlantedInOverlappedCommits breaks the rules that make a batch durable although later ones are in flight.
func TestPlantedInOverlappedCommits(t *testing.T) {
	const journal, core = "internal/replication/journal/overlap.go", "internal/replication/overlap.go"
	for name, bug := range map[string]struct {
		pkg, test string
		edit      edit
	}{
		"a sync omits the earlier batches": {"./journal", "TestOverlappedBatchesSurvivePowerCuts", edit{journal,
			"int64(synced-sp.s.base), int64(sp.end-synced))", "int64(sp.end-sp.s.base)-1, 1)"}},
		"a sync omits the header copy": {"./journal", "TestOverlappedBatchesSurvivePowerCuts", edit{journal,
			"synced < j.o.firstFrame(sp.s.seq) || sp.end <= synced {", "synced = max(synced, sp.s.base); sp.end <= synced {"}},
		"a commit is acknowledged after its write": {".", "TestCommitsOverlap", edit{core,
			"\tvar lsn journal.LSN\n", "\tvar lsn journal.LSN\n\treportSync(c.due, c.batch.End, c.start, written, nil)\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Contains(t, runPlanted(t, bug.pkg, bug.test, []edit{bug.edit}), "--- FAIL: "+bug.test)
		})
	}
}

// runPlanted runs a test with the edits applied, and returns its output.
func runPlanted(t *testing.T, pkg, test string, edits []edit, args ...string) string {
	var all []planted.Edit
	for _, e := range edits {
		all = append(all, planted.Edit{File: e.file, Old: e.old, New: e.new})
	}
	return planted.Run(t, "../..", all, append([]string{"-v", "-run", "^" + test + "$", pkg, "-args"}, args...)...)
}
