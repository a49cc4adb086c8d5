//go:build planted

package replication_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlantedInGroups injects bugs into the replication code, one at a time. The simulation must
// find each bug within 1,000 seeds.
func TestPlantedInGroups(t *testing.T) {
	const core, consensus, record = "internal/replication/", "internal/replication/consensus/", "cachefs/record/"
	const unfenced = "\treturn o.name.Epoch != 0 && o.log.acceptance.Epoch > o.name.Epoch\n"
	for _, bug := range []struct {
		name  string
		edits []edit
	}{
		{"nothing is planted", nil},
		{"fsync is acknowledged before a majority has the record", []edit{
			{core + "recordlog/wait.go", "\tdefault:\n\t\tdone = false\n", "\tdefault:\n\t\tdone = tried\n"}}},
		{"an fsync mistakes another owner's record for its own", []edit{
			{core + "recordlog/wait.go", " && a.Epoch == o.name.Epoch && a.Incarnation == o.name.Incarnation\n", "\n"},
			{core + "recordlog/epoch.go", unfenced, "\treturn false\n"},
			{core + "recordlog/wait.go", "\tcase o.log.acceptance.Epoch > o.name.Epoch:\n", "\tcase false:\n"},
			{core + "recordlog/wait.go", "\tover := o.log.acceptance.Epoch > o.name.Epoch\n", "\tover := false\n"},
			{consensus + "stream.go", "\t\tc.stream.fenced = true", "\t\t_ = a"},
			{consensus + "stream.go", "\t\t\ts.fenced = true\n", "\t\t\t_ = s\n"}}},
		{"records are applied before they are committed", []edit{
			{consensus + "core.go", "\tout.Writes = append(out.Writes, w)\n",
				"\tout.Writes = append(out.Writes, w)\n\tc.commit(&pb.Message{Entries: w.Entries}, out)\n"},
			{consensus + "core.go", "\t\tdone := Committed{Index: e.Index, Term: e.Term}\n",
				"\t\tif e.Index != c.delivered+1 {\n\t\t\tcontinue\n\t\t}\n\t\tdone := Committed{Index: e.Index, Term: e.Term}\n"},
			{consensus + "retain.go", "func (c *Core) compact(upTo uint64) {\n", "func (c *Core) compact(upTo uint64) {\n\tif !c.Alone() {\n\t\tupTo = min(upTo, c.raw.BasicStatus().Applied)\n\t}\n"}}},
		{"the journal is not synced", []edit{
			{core + "commit.go", "\tlsn, err := d.Sync()\n", "\tlsn, err := d.journal.End(), error(nil)\n"}}},
		{"a follower acknowledges before its journal is synced", []edit{
			{consensus + "core.go", "\tout.Writes = append(out.Writes, w)\n", "\tout.Writes = append(out.Writes, w)\n" +
				"\tfor i := range w.responses {\n\t\tif r := &w.responses[i]; r.To != c.id {\n" +
				"\t\t\tout.Messages = append(out.Messages, Message{To: r.To, From: c.id, Raft: r})\n\t\t}\n\t}\n"}}},
		{"the epoch of a record is ignored", []edit{
			{record + "acceptance.go", "\t\tif n.Epoch != a.Epoch || n.Incarnation != a.Incarnation || n.Seq != a.Last+1 {\n", "\t\tif n.Seq != a.Last+1 {\n"}}},
		{"an older owner opens its epoch after a newer one", []edit{
			{record + "acceptance.go", "\t\tif n.Epoch <= a.Epoch || n.Seq != 0 {\n", "\t\tif n.Epoch == a.Epoch || n.Seq != 0 {\n"}}},
		{"a restart restores log entries that a new leader had overwritten", []edit{
			{core + "recovery/history.go", "\th.void(record.Index(b.Index))\n", "\tif b.Count == 0 {\n\t\th.void(record.Index(b.Index))\n\t}\n"},
			{core + "recovery/history.go", "\t\th.Last = record.Index(b.Index) + record.Index(k)\n",
				"\t\tat := record.Index(b.Index) + record.Index(k)\n\t\th.Last = max(h.Last, at)\n\t\tif _, ok := h.bindings[at]; ok {\n\t\t\tcontinue\n\t\t}\n"},
			{core + "recovery/history.go", "h.bindings[h.Last] = bound{name", "h.bindings[at] = bound{name"},
			{core + "recovery/history.go", "\t\th.void(record.Index(e.Index))\n\t\th.Last = record.Index(e.Index)\n\t\th.bindings[h.Last] =",
				"\t\tat := record.Index(e.Index)\n\t\th.Last = max(h.Last, at)\n\t\tif _, ok := h.bindings[at]; ok {\n\t\t\treturn nil\n\t\t}\n\t\th.bindings[at] ="}}},
		{"the end of the log is dropped at a restart like a torn tail", []edit{
			{core + "recovery/log.go", "\tif log, err = h.entries(",
				"\tif h.Last > max(commit, from.Index) {\n\t\th.void(h.Last)\n\t}\n\tif log, err = h.entries("}}},
		{"a vote is forgotten at a restart", []edit{
			{core + "recordlog/load.go", "HardState(h.Hard)", "HardState{Term: h.Hard.Term, Commit: h.Hard.Commit}"}}},
		{"the hard state is not written", []edit{
			{core + "recordlog/batch.go", "\tif w.Hard != nil {\n", "\tif false {\n"}}},
		{"a checkpoint releases journal segments that the log needs", []edit{
			{core + "apply/checkpoint.go", "\tneeded := a.log.Retention.NeededFrom()\n", "\tneeded := a.cfg.JournalEnd()\n"}}},
		{"a state is replaced without a durable mark", []edit{
			{core + "catchup/install.go", "\treturn in.Replica.SaveGroupState(state)\n", "\treturn nil\n"}}},
		{"a single replica gains peers without a durable mark", []edit{
			{core + "recordlog/retention.go", "\tif !r.log.Membership.recorded.Load() {\n", "\tif len(r.log.Status().Voters) < 2 {\n"},
			{core + "recordlog/membership.go", "\tif !l.core.Alone() || ", "\tif !m.recorded.Load() || !l.core.Alone() || "},
			{core + "apply/checkpoint.go", " || !hasMembers {\n", " || !hasMembers && false {\n"}}},
		{"a buffer is released while the log still has its record", []edit{
			{core + "recordlog/table.go", "\tit.retain()\n", ""}, {core + "recordlog/table.go", "\tit.release()\n", ""}}},
		{"a buffer is released before the retained log is written", []edit{
			{core + "recordlog/retained.go", "\t\t\t\tp.Record.Buffer.Retain()\n", ""},
			{core + "recordlog/retained.go", "\t\t\tp.Record.Buffer.Release()\n", "\t\t\t_ = p\n"}}},
		{"a changed block is read from the origin", []edit{nothingHasChanged}},
		{"a learner is covered without a pin", []edit{
			{core + "catchup/origin.go", "return at, pinned && err == nil", "return at, pinned || err != nil"}}},
		{"a learner becomes a voter before its rebuild is complete", []edit{
			{core + "catchup/filler.go", " && !f.Log.Restore.Incomplete()\n", " && !r.ReplacingState()\n"}}},
	} {
		t.Run(bug.name, func(t *testing.T) { requireSimulationFinds(t, bug.edits, "-sim", "1000") })
	}
}

// TestPlantedInDrills reverts each mechanism that makes catching up cheap. The simulation's drills
// must report the resulting cost within 50 seeds.
func TestPlantedInDrills(t *testing.T) {
	for _, bug := range []struct {
		name, violation string
		edit            edit
	}{
		{"the log is kept only in memory", "state transfer|converge under writes", logOnlyInMemory},
		{"the owner is never throttled", "for flow control", neverThrottled},
		{"kept content is read before a replica is in sync", "bytes of its content", keptContentIsRead},
		{"a rebuild takes a round trip for each chunk", "requests to rebuild", roundTripPerChunk},
	} {
		t.Run(bug.name, func(t *testing.T) {
			require.Regexp(t, bug.violation, requireSimulationFinds(t, []edit{bug.edit}, "-sim", "50", "-sim-drills"))
		})
	}
}

// TestPlantedInRemedies removes each remedy for a gray failure, or makes it unsafe.
func TestPlantedInRemedies(t *testing.T) {
	const core, stalls = "internal/replication/", "writes through a healthy quorum"
	for _, bug := range []struct {
		name, test, violation string
		edit                  edit
	}{
		{"the owner never requests an election", "Links", stalls, edit{core + "consensus/links.go", "\t\tk.replaceLeader(c)\n", ""}},
		{"link checks are small", "Links", stalls, edit{core + "wire/linkcheck.go", "16 << 10", "128"}},
		{"a witness returns the leadership", "Links", stalls, edit{core + "consensus/links.go", "slices.Concat(k.avoided, c.failedPeers())", "c.failedPeers()"}},
		{"followers discard what the owner lacks", "Links", "owner has restarted", edit{core + "consensus/hints.go", "c.firstToKeep(m.To)", "0"}},
		{"an election has no hysteresis", "AHealingPartition", "too early", edit{core + "consensus/links.go", "k.nextAt, c.ticks+linkTimeout)", "k.nextAt, c.ticks)"}},
		{"commits wait for a slow disk", "ASlowDisk", stalls, edit{core + "recordlog/commit.go", "\tl.liveness.acknowledgeDecided()\n", ""}},
		{"a slow disk is bypassed without a quorum", "ASlowDisk", "acknowledged record",
			edit{core + "consensus/bypass.go", "min(c.log.hard.Commit, c.log.last())", "c.log.last()"}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			require.Regexp(t, "VIOLATION.*"+bug.violation, runPlanted(t, ".", "TestSimulationOf"+bug.test, []edit{bug.edit}))
		})
	}
}

// requireSimulationFinds returns the first violation with the edits applied. Without edits, there
// must be none.
func requireSimulationFinds(t *testing.T, edits []edit, args ...string) string {
	out := runPlanted(t, ".", "TestSimulation", edits, append(args, "-sim-stop")...)
	require.Contains(t, out, "violations: ", "the test with the planted bug did not build or did not finish")
	first := regexp.MustCompile(`seed (\d+): VIOLATION [^\n]*`).FindString(out)
	if len(edits) == 0 {
		require.Empty(t, first, "the simulation fails without a planted bug, so the other results prove nothing")
		require.Contains(t, out, "--- PASS: TestSimulation", "the simulation did not finish")
		return ""
	}
	require.NotEmpty(t, first, "the planted bug was not found")
	t.Logf("found: %s", first)
	return first
}
