package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// smallManifests makes sidecars page a manifest with more than about four packs.
const smallManifests = "--sidecar-arg=--inline-manifest-bytes=1200"

// catalog returns the key and the format version of the bucket's only catalog.
func (b *localBucket) catalog() (key string, version byte) {
	keys := b.objects.Keys()
	key = keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, "/catalogue") })]
	return key, b.objects.Object(key)[4]
}

// TestPagedManifests lets a volume with cold data outgrow manifests of version 1. It must survive a
// failover and the loss of its catalog, and be cloned and restored.
func TestPagedManifests(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	b := newLocalBucket(t)
	manifest := smallWithClass("{replicas: 3, evictAbove: 16Mi}")
	i := startProgram(t, programs.Remora, filepath.Join(tempDir(t), "dev"), manifest, b.flag, smallManifests)
	snapshot := func(name string) (catalogVersion byte) {
		i.mustRun("snapshot", "create", "data-db-0", "--name", name, "--dir", i.dir)
		_, catalogVersion = b.catalog()
		return catalogVersion
	}
	small := i.inVolume(fmt.Sprintf(overwriteFile, 16))
	require.EqualValues(t, 1, snapshot("small"))
	large := i.inVolume(fmt.Sprintf(overwriteFile, 1280))
	require.EqualValues(t, 3, snapshot("large"))
	require.Contains(t, i.mustRun("snapshot", "list", "data-db-0", "-o", "json", "--dir", i.dir), `"paged": true`)
	i.waitForArenaSize(17)
	i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
	require.Equal(t, large, i.inVolume(readFile), "after the failover")
	live := i.inVolume(fmt.Sprintf(overwriteFile, 16))
	snapshot("moved")

	catalog, _ := b.catalog()
	require.NoError(t, b.objects.Delete(t.Context(), catalog))
	require.Contains(t, i.mustRun("bucket", "repair", "data-db-0", "--dir", i.dir), "missing")
	require.EqualValues(t, 3, snapshot("repaired"))
	i.mustRun("bucket", "gc", "data-db-0", "--now", "--dir", i.dir)
	i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir)
	require.Equal(t, live, i.inVolume(readFile), "after the repair")
	i.stop()

	clone := startProgram(t, programs.Remora, i.restoreElsewhere(b, "data-db-0@large", "--lazy"), smallWithClass("{}"), b.flag)
	require.Equal(t, large, clone.inVolume(readFile), "the lazy clone")
	clone.stop()
	i.requireRestores(b, "", small, "data-db-0@small")
	i.requireRestores(b, "", live, "data-db-0@repaired")
}
