//go:build planted

package e2e

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedFormatChanges changes one stored format at a time, in both its writer and its reader, and checks that
// a fixture no longer opens.
func TestPlantedFormatChanges(t *testing.T) {
	const packs = "tiering/pack/frame.go"
	for _, c := range []struct{ format, fixture, file, from, to string }{
		{"disk directory", "files", "cachefs/diskdir/diskdir.go", "'D', 'I', 'S', 'K'", "'D', 'I', 'S', 'C'"},
		{"journal", "files", "internal/replication/journal/frame.go", "0x464A4D52", "0x464A4D53"},
		{"record", "files", "cachefs/record/record.go", "'R', 'M', 'R', 'R'", "'R', 'M', 'R', 'S'"},
		{"metadata", "files", "cachefs/meta/keys.go", "prefixXattr  = 0x07", "prefixXattr  = 0x05"},
		{"seal", "files", "cachefs/seal/seal.go", "remora/v1/seal", "remora/v0/seal"},
		{"seal file", "seal-file", "cachefs/seal/sealfile.go", "remora/v2/seal-entries", "remora/v0/seal-entries"},
		{"frozen state", "bucket", "cachefs/store/frozendir.go", `"RMF1"`, `"RMF0"`},
		{"pack", "bucket", packs, "'P', 'K'", "'P', 'X'"},
		{"manifest", "bucket", packs, "'M', 'F'", "'M', 'X'"},
		{"catalog", "bucket", packs, "'C', 'A'", "'C', 'X'"},
		{"shipped log", "bucket", packs, "'L', 'G'", "'L', 'X'"},
		{"origin", "bucket", packs, "'O', 'R'", "'O', 'X'"},
		{"paged manifest", "paged", "tiering/pack/packlist.go", "'P', 'L'", "'P', 'X'"},
		{"local bucket", "bucket", "tiering/bucket/dir/format.go", "version    = 1", "version    = 2"},
	} {
		t.Run(c.format, func(t *testing.T) {
			overlay := planted.Overlay(t, "..", []planted.Edit{{File: c.file, Old: c.from, New: c.to}})
			name := "TestStoredFixtures/" + lastRelease + "/" + c.fixture
			test := exec.CommandContext(t.Context(), os.Args[0], "-test.run", name+"$")
			test.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay) // the test builds the binary
			out, _ := test.CombinedOutput()
			require.Contains(t, string(out), "--- FAIL: "+name)
		})
	}
}
