package e2e

import (
	"path/filepath"
	"testing"
	"time"
)

// TestDifferences checks the differences between a volume and ext4 that docs/use/semantics.md
// lists.
func TestDifferences(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	dir := filepath.Join(i.mount("db-0"), "dir")
	i.worker("", "differences", dir).run(time.Minute)
}
