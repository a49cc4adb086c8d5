//go:build planted

package catalogue_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/planted"
)

// TestPlantedBugs builds the tests of snapshots with one bug at a time (go test -overlay), and each must be
// found. `make planted` runs it.
func TestPlantedBugs(t *testing.T) {
	const sim = "../catalogue -run TestSimulation -seeds 1000"
	const lost = "../restore -run TestLostRecords -seeds 8"
	const cold, store = "../cold -run TestSimulation -seeds 1000", "../../cachefs/store/"
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"only the newest snapshot holds packs", sim, "catalogue.go", "h.By(s.Number)", "h.By(c.Numbers)"},
		{"an old catalogue is believed", sim, "catalogue.go", "info.ETag != tag:", "info.Size < 0:"},
		{"keep passes no pin", sim, "delete.go", "len(s.PinsAt(cl.now())) == 0", "true"},
		{"keep counts an unfinished snapshot", sim, "delete.go", "s.Phase != pack.Stored", "false"},
		{"garbage is deleted only once", sim, "sweep.go", "done[g] && g.Deleted", "done[g]"},
		{"another owner's position is believed", lost, "../upload/begin.go", " || !base.Position.Equal(owner)", ""},
		{"a newer pack hides no block", lost, "../upload/reconcile.go", ".Without(c.any)", ".Without(c.current)"},
		{"an unfinished upload is not used", "../restore -run TestResume", "upload.go", "!r.Full",
			"!r.Full && last.Phase == pack.Stored"},
		{"verify believes the manifest", "../restore -run TestVerify", "../restore/verify.go", "len(lacks) > 0", "false"},
		{"lazy: the origin is believed of changed blocks", "../cold -run TestOrigin",
			"../cold/fetch.go", "f.from(ctx, from, unchanged)",
			"f.from(ctx, from, unchanged.Or(f.h.Absent))"},
		{"lazy: the origin goes before what was evicted to it", cold, "../cold/origin.go",
			" || s.Counts().EvictedBytes > 0 && t.pinned == nil", ""},
		{"evict: what has changed since the snapshot", cold, "../cold/evict.go",
			"same(&p, h, r.from == r.t.pinned)", "p.Blocks"},
		{"evict: a replica that lags moves its pin", cold, "../cold/pin.go", " && at.Last >= p.Seq", ""},
		{"evict: the pin moves before a checkpoint", cold, "../cold/pin.go", "t.cfg.Replica.Checkpoint(ctx)",
			"ctx.Err()"},
		{"evict: marks are believed after an older release", "../cold -run TestAfterAnOlder",
			store + "evicted.go", "b.last != e.Last || ", ""},
	} {
		t.Run(bug.name, func(t *testing.T) {
			edit := planted.Edit{File: bug.file, Old: bug.old, New: bug.new}
			out := planted.Run(t, ".", []planted.Edit{edit}, strings.Fields("-failfast "+bug.test)...)
			require.Contains(t, out, "--- FAIL: Test")
		})
	}
}
