//go:build fixtures

package e2e

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

var fixturesOf = flag.String("fixtures-of", "", "commit of a release, for which TestWriteFixtures stores its fixtures")

// maxFixtureBytes keeps the repository small. Encrypted data does not compress.
const maxFixtureBytes = 1 << 20

// TestWriteFixtures adds the missing archives of a release.
func TestWriteFixtures(t *testing.T) {
	require.Contains(t, releases, *fixturesOf, "-fixtures-of")
	binary := releasedBinary(t, *fixturesOf)
	for _, f := range fixturesSince(*fixturesOf) {
		archive, err := filepath.Abs(filepath.Join(fixtureRoot, *fixturesOf, f.name+".tar.xz"))
		require.NoError(t, err)
		if _, err := os.Stat(archive); err == nil {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			s := newScene(t, binary)
			f.write(s)
			if s.bucket.process != nil {
				s.bucket.process.kill()
			}
			require.NoError(t, supervisor.AbortMounts(s.root))
			s.program("", nil, "sh", "-ec", strings.Join([]string{
				`cd "$0"`,
				`for lock in $(find . -name lock -type f); do flock "$lock" true; done`, // killed sidecars may still run
				`rm -rf */logs */traces */run */bin */pods *.yaml *.ready`,
				`mkdir -p "${1%/*}"`,
				`XZ_OPT=-3 tar --sparse --owner=0 --group=0 --numeric-owner -cJf "$1.new" *`,
			}, "; "), s.root, archive).run(5 * time.Minute)
			info, err := os.Stat(archive + ".new")
			require.NoError(t, err)
			require.Less(t, info.Size(), int64(maxFixtureBytes))
			require.NoError(t, os.Rename(archive+".new", archive))
		})
	}
}
