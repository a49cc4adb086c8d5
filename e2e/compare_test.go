package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestLikeExt4 checks that several hundred system calls have the same results on a volume as on
// ext4: errors, modes, timestamps, content and holes. The intended differences, listed in
// docs/use/semantics.md, are not compared.
func TestLikeExt4(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startOne(t)
	plain := ext4(t)
	for _, part := range comparisons {
		t.Run(part.name, func(t *testing.T) {
			run := func(dir string) string {
				return i.worker("", "compare", part.name, filepath.Join(dir, part.name)).run(2 * time.Minute)
			}
			want := run(plain)
			require.Equal(t, want, run(i.mount("db-0")))
			t.Logf("%d lines", len(want))
		})
	}
}
