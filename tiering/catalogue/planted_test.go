//go:build planted

package catalogue_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs injects one bug at a time into the snapshot code (with go test -overlay) and
// checks that the named test fails. Run it with `make planted`.
func TestPlantedBugs(t *testing.T) {
	const sim = "../catalogue -run TestSimulation -seeds 1000"
	const lost = "../restore -run TestLostRecords -seeds 8"
	const cold, store = "../cold -run TestSimulation -seeds 1000", "../../cachefs/store/"
	const ship, nonces = "../ship -run ", "../pack -run TestNoNonceTwice"
	const commands = "../../cmd/remora -run "
	trustsPacks := planted.Edit{File: "../upload/upload.go", Old: "p.ID.Upload > u.base", New: "false"}
	unmask := map[string][]planted.Edit{ // these edits remove a second check that would hide the bug
		"T3: the manifest references a pack whose upload failed": {trustsPacks},
		"another owner's " +
			"position is trusted": {{File: "../upload/compact.go",
			Old: "died > 0 &&", New: "false &&"}},
	}
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"T3: only the newest snapshot holds packs", sim, "catalogue.go", "h.By(s.Number)", "h.By(c.Numbers)"},
		{"a stale catalogue is trusted", sim, "catalogue.go", "info.ETag != tag:", "info.Size < 0:"},
		{"keep ignores pins", sim, "delete.go", "len(s.PinsAt(cl.now())) == 0", "true"},
		{"keep counts an unfinished snapshot", sim, "delete.go", "s.Phase != pack.Stored", "false"},
		{"garbage is deleted only once", sim, "sweep.go", "done[g] && g.Deleted", "done[g]"},
		{"another owner's position is trusted", lost, "../upload/begin.go", " || !base.Position.Equal(owner)", ""},
		{"a newer pack does not shadow older blocks",
			lost, "../upload/reconcile.go", ".Without(c.any)", ".Without(c.current)"},
		{"an unfinished upload is not used", "../restore -run TestResume", "upload.go", "h.By(last.Number) && !r.Full",
			"h.By(last.Number) && !r.Full && last.Phase == pack.Stored"},
		{"verify trusts the manifest", "../restore -run TestVerify", "../restore/verify.go", "len(needed) > 0", "false"},
		{"lazy: changed blocks are read from the origin", "../cold -run TestOrigin",
			"../cold/fetch.go", "f.from(ctx, from, unchanged)",
			"f.from(ctx, from, unchanged.Or(f.h.Absent))"},
		{"lazy: the origin is released while evicted blocks need it", cold, "../cold/origin.go",
			" || s.Counts().EvictedBytes > 0 && t.pinned == nil", ""},
		{"T2: blocks changed since the snapshot are evicted", cold, "../cold/evict.go",
			"same(&p, h, r.from == r.t.pinned)", "p.Blocks"},
		{"evict: a replica that lags moves its pin", cold, "../cold/pin.go", " && at.Last >= p.Seq", ""},
		{"evict: the pin moves before a checkpoint", cold, "../cold/pin.go", "t.cfg.Replica.Checkpoint(ctx)",
			"ctx.Err()"},
		{"evict: eviction marks are trusted after an older release wrote", "../cold -run TestAfterAnOlder",
			store + "evicted.go", "b.last != e.Last || ", ""},
		{"T2: blocks are dropped before their marks are durable", "../cold -run TestEvictAgain", store + "evict.go",
			"; recent || ", "; recent && "},
		{"T3: a base does not hold its segments", ship + "TestKeep", "../pack/log.go",
			"held = append(held, s.Log.Segments)", "_ = s"},
		{"T3: the manifest references a pack whose upload failed",
			"../restore -run TestRefusedPack", "../upload/pendingpack.go",
			"\t\treturn errors.Join(err, g.file.Close())\n\t})", "\t\t_ = err\n\t\treturn g.file.Close()\n\t})"},
		{"T5: frames share a nonce", nonces, "../pack/frame.go", "PutUint32(b[:], n)", "PutUint32(b[:], n/2)"},
		{"T5: objects share a key", nonces, "../pack/frame.go", "head[16:HeadSize]", "make([]byte, 32)"},
		{"T6: the end of the log is listed", ship + "TestNoList", "../restore/segments.go", "return n, err",
			`return n, l.source.Bucket.List(ctx, "v", func(bucket.Object) {})`},
		{"log: a point-in-time restore includes later records",
			ship + "TestAnyPointInTime", "../restore/pointintime.go", "r.Name.Seq-1", "r.Name.Seq"},
		{"log: a gap is mistaken for an idle period", ship + "TestGap", "../ship/encode.go", "whole && settled",
			"whole || settled"},
		{"log: a snapshot from before the gap is the base", ship + "TestSimulation -seeds 1000", "../ship/send.go",
			" || m.Position.Seq < d.candidates[0].After", ""},
		{"full: a pin does not check for the manifest", ". -run TestPinRaces", "pin.go", "err == nil && !ok", "ok && !ok"},
		{"full: an upload builds on a half deleted snapshot", commands + "TestUploadDoesNot", "../upload/begin.go",
			"!begun.BaseHasColdData", "false"},
		{"full: an aborted upload commits", "../restore -run TestAbortedUpload", trustsPacks.File, trustsPacks.Old,
			trustsPacks.New},
		{"lost: a missing catalogue is treated as empty", ". -run TestLostCatalogueIsNot", "catalogue.go", "|| !used",
			"|| !used || true"},
		{"lost: a replica does not pin again", "../cold -run TestColdDataSurvives", "../cold/pin.go",
			"t.findCovering(ctx, s, c)", "nil, nil"},
		{"lost: verify passes without the inventory", commands + "TestLossOfEachObject", "../inventory/repair.go",
			"len(problems) == 0", "true"},
		{"space: dead blocks are never looked for", "../restore -run TestBucketSize", "../upload/compact.go",
			"died > 0 &&", "false &&"},
		{"space: sparse packs of pages stay", "../restore -run TestSparsePages", "../upload/compact.go",
			"n > 0 &&", "false &&"},
		{"space: a pack of another history stays", "../restore -run TestPackOfAnother", "../upload/reconcile.go",
			"used.live == 0", "false"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			edits := append(unmask[bug.name], planted.Edit{File: bug.file, Old: bug.old, New: bug.new})
			out := planted.Run(t, ".", edits, strings.Fields("-failfast "+bug.test)...)
			require.Contains(t, out, "--- FAIL: Test")
		})
	}
}
