//go:build planted

package standby_test

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedBugs checks that the simulation finds a bug for each of its guarantees.
func TestPlantedBugs(t *testing.T) {
	root, err := filepath.Abs("../../../../..")
	require.NoError(t, err)
	const here = "internal/cluster/controller/internal/standby/"
	for _, bug := range []struct{ name, violates, file, old, new string }{
		{"any site may sweep", fenced, "tiering/catalogue/sweep.go", "err = cl.Writer.Check(c.Site)", "err = nil"},
		{"a replaced owner may upload", fenced, "tiering/catalogue/upload.go", "err = cl.edit(ctx", "err = cl.editUnfenced(ctx"},
		{"a demotion skips its final snapshot", lossless, here + "demotion.go", " && s.o.Status.Epoch == s.status.PromotedEpoch", ""},
		{"a seed's epochs are not checked", oneHistory, "tiering/pack/site.go", "epoch <= f.Next", "true"},
		{"a seed is not verified", oneHistory, "tiering/snapshot/follow.go", "restoredIndex, !intact)", "restoredIndex, false)"},
		{"the old log is not ended", oneHistory, "tiering/catalogue/site.go", "base.Log = end.Log", "_ = base"},
		{"the lag ignores the segment's time", truthfulLag, "tiering/restore/standby.go", "= s.Until, n", "= s.Until.Add(5*time.Second), n"},
		{"a demotion discards", keptWrites, here + "request.go", "r.Action == volume.Discard && s.status", "!promotes && s.status"},
		{"a promotion ignores the lease", oneWriter, "tiering/site/promotion.go", "lease + lease/4", "lease/8"},
		{"a new owner reopens the fence", staysClosed, "tiering/site/fence.go", "if recorded {", "if recorded && false {"},
		{"writes fail before the fence is durable", staysClosed, "tiering/site/fence.go",
			"f.Record(ctx); err != nil {", "f.Record(ctx); err != nil {\nf.close()"},
		{"an upload counts as shipped", truthfulLog, "tiering/ship/send.go", "last && err == nil || ", ""},
		{"the generation is not checked", onRequest, here + "request.go", "r.Generation != s.o.Status.Generation", "false"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			out := planted.Run(t, root, []planted.Edit{{File: bug.file, Old: bug.old, New: bug.new}}, "-ldflags=-w", filepath.Join(root, here),
				"-run", "^TestSimulation$", "-seeds=3000")
			violation := regexp.MustCompile(`seed \d+: violation of "` + bug.violates + `.*`).FindString(out)
			require.NotEmpty(t, violation, out)
			t.Log(violation)
		})
	}
}
