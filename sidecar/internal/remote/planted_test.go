//go:build planted

package remote

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedInSharedVolumes removes one safeguard at a time, and checks that the simulation fails.
func TestPlantedInSharedVolumes(t *testing.T) {
	const dir, unordered = "sidecar/internal/remote/", "writes are executed in any order"
	for name, edit := range map[string]planted.Edit{
		"a read does not wait for the records that it has seen": {File: dir + "call.go",
			Old: "\tif err := s.awaitAccepted(", New: "\tif !k.reply.Saved && k.Op != opAttach {\n\t} else if err := s.awaitAccepted("},
		"a request runs beside its retry":        {File: dir + "server.go", Old: "if previous != nil {", New: "if previous != nil && false {"},
		unordered:                                {File: dir + "call.go", Old: "if k.after != nil {", New: "if false {"},
		"a directory is moved below itself":      {File: "cachefs/rename.go", Old: "if fs.otherKernels(caller) {", New: "if false {"},
		"a new owner has no saved responses":     {File: "cachefs/clients.go", Old: "cl.saved[id] = response\n\t\t}\n", New: "_ = response\n\t\t}\n"},
		"a new owner does not know of the locks": {File: "cachefs/clients.go", Old: "\t\tt.setLocks(meta.Ino(ino), cl, locks)\n", New: ""},
	} {
		t.Run(name, func(t *testing.T) {
			test := "^TestSimulation$"
			if name == unordered {
				test = "^TestPipelineKeepsItsOrder$"
			}
			out := planted.Run(t, "../../..", []planted.Edit{edit}, ".", "-run", test, "-seeds", "2000")
			require.Regexp(t, `seed \d+: (the history is not linearizable|an append was lost or repeated)`, out)
		})
	}
}

// TestPlantedInCaches removes one safeguard of the grants at a time, and checks that the simulation fails.
func TestPlantedInCaches(t *testing.T) {
	const dir, table, holder = "sidecar/internal/remote/", "sidecar/internal/remote/internal/grants/table.go", "sidecar/internal/remote/internal/grants/holder.go"
	const waits = "if k.Op == opAttach {\n\t\treturn nil"
	for name, edits := range map[string][]planted.Edit{
		"readers do not wait for recalls": {{File: dir + "call.go", Old: waits, New: "if !k.Op.Changes() {\n\t\treturn nil"}},
		"a retry does not wait for recalls": {{File: dir + "call.go", Old: waits,
			New: "if k.Op == opAttach || k.reply.Saved && !k.caller.Changed {\n\t\treturn nil"}},
		"an overtaken reply is cached":    {{File: dir + "cache.go", Old: "if c.recalled.Of(a.Ino) <= since {", New: "if true {"}},
		"a lease counts from its receipt": {{File: dir + "lease.go", Old: "c.renewal.began + grants.Lease", New: "c.now() + grants.Lease"}},
		"a renewal overtakes a recall": {{File: holder, Old: "\tout := h.outbox\n",
			New: "\tout := h.outbox\n\tif h.outbox.Renewal = NotAsked; len(h.pending) == 0 {\n\t\treturn Outbox{Renewal: out.Renewal}, h.open\n\t}\n"}},
		"a closed connection ends a recall":   {{File: dir + "granting.go", Old: "holder.Close()", New: "holder.Release()"}},
		"a new owner does not wait":           {{File: dir + "granting.go", Old: "s.grants.Inherit(cl)", New: "_ = cl"}},
		"a replaced owner renews":             {{File: dir + "granting.go", Old: " && (s.recentlyConfirmed() || s.confirm(ctx) == nil)", New: ""}},
		"a replaced owner replies to lookups": {{File: dir + "call.go", Old: "err := s.confirm(k.ctx);", New: "err := k.ctx.Err();"}},
		"eviction sends no recall":            {{File: table, Old: "t.recall(other, t.changes.Newest()+1)", New: "t.forget(other)"}},
	} {
		t.Run(name, func(t *testing.T) {
			out := planted.Run(t, "../../..", edits, ".", "-run", "^TestSimulationOfCaches$", "-seeds", "2000")
			require.Regexp(t, `seed \d+: the history is not linearizable`, out)
		})
	}
}

// TestPlantedInRemedies removes each part of the remedy for an owner that a client cannot reach.
func TestPlantedInRemedies(t *testing.T) {
	const dir = "sidecar/internal/remote/"
	for name, edit := range map[string]planted.Edit{
		"a client does not complain":      {File: dir + "dial.go", Old: "\t\t\tc.noteUnreachable(failures)\n", New: ""},
		"greetings are small":             {File: dir + "hello.go", Old: "16 << 10", New: "0"},
		"the previous owner claims first": {File: dir + "candidacy.go", Old: "\tc.owned = time.Now()\n", New: ""},
	} {
		t.Run(name, func(t *testing.T) {
			out := planted.Run(t, "../../..", []planted.Edit{edit}, ".", "-run", "^Test(SimulationOfLinks|OwnershipSettles)")
			require.Regexp(t, "writes do not resume|has moved in vain", out)
		})
	}
}

// TestPlantedInOpenFiles removes one safeguard of open and mapped files at a time, and checks that a simulation fails.
func TestPlantedInOpenFiles(t *testing.T) {
	const dir = "sidecar/internal/remote/"
	for name, edit := range map[string]planted.Edit{
		"a recall leaves the kernel's attributes": {File: dir + "lease.go", Old: "c.withdraw(Withdrawal{inos, c.leased()})", New: ""},
		"a new sidecar attaches at once":          {File: dir + "client.go", Old: "backoff.Sleep(c.ctx, kernelCacheLimit)", New: ""},
		"an overwritten page is written back":     {File: dir + "uses.go", Old: "f.overwritten(ConflictWriteback)", New: "nil"},
		"a write is not recorded": {File: dir + "uses.go", Old: "if u.Use == cachefs.UseMappable && u.Client != f.own &&",
			New: "if false &&"},
	} {
		t.Run(name, func(t *testing.T) {
			out := planted.Run(t, "../../..", []planted.Edit{edit}, ".", "-failfast", "-run", "^TestSimulationOf(OpenFiles|Maps)$", "-seeds", "200")
			require.Regexp(t, "the history is not linearizable|an acknowledged byte was lost", out)
		})
	}
}
