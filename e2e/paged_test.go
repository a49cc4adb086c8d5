package e2e

import (
	"context"
	"fmt"
	"os/exec"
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

// versions returns the ETag of every object.
func (b *localBucket) versions() map[string]string {
	all := map[string]string{}
	for _, key := range b.objects.Keys() {
		info, _ := b.objects.Head(context.Background(), key) // the key was just listed
		all[key] = string(info.ETag)
	}
	return all
}

// TestPagedManifests lets a volume with cold data outgrow manifests of version 1. It must survive a
// failover and the loss of its catalog, and be cloned and restored. The previous release must refuse it.
func TestPagedManifests(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old, b := sharingRelease.binary(t), newLocalBucket(t)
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
	i.requireRefusedBy(old, b, manifest)
}

// requireRefusedBy checks that an older binary refuses the paged snapshots of a stopped instance, and
// changes nothing in the bucket, even if the catalog is lost.
func (i *instance) requireRefusedBy(old string, b *localBucket, manifest string) {
	t, before := i.t, b.versions()
	refuses := func(version string, args ...string) {
		cmd := exec.CommandContext(t.Context(), old, append(args, "--dir", i.dir)...)
		cmd.Env = localCredentials
		out, err := cmd.CombinedOutput()
		require.Error(t, err, "%v: %s", args, out)
		require.Contains(t, string(out), "format version "+version, args)
		require.Equal(t, before, b.versions(), args)
	}
	refuses("3", "snapshot", "delete", "data-db-0@small", "--force", b.flag)
	refuses("3", "bucket", "gc", "data-db-0", "--now", b.flag)
	refuses("3", "bucket", "repair", "data-db-0", b.flag)
	refuses("3", "restore", "data-db-0@large", "--to", "data-copy-0", "--lazy", b.flag)
	running := startProgram(t, old, i.dir, manifest, b.flag)
	refuses("3", "snapshot", "create", "data-db-0")
	running.stop()

	catalog, _ := b.catalog()
	require.NoError(t, b.objects.Delete(t.Context(), catalog))
	delete(before, catalog)
	refuses("2", "bucket", "repair", "data-db-0", b.flag)
}

// TestPagingWaitsForOlderReplicas checks that a snapshot that needs a paged manifest is refused while a
// keeper runs the previous release.
func TestPagingWaitsForOlderReplicas(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	b := newLocalBucket(t)
	// The previous release lacks the flag that lowers the limit.
	old := wrapped(t, `for a; do shift; case $a in --inline-manifest-bytes*) ;; *) set -- "$@" "$a";; esac; done; exec `+
		sharingRelease.binary(t)+` "$@"`, "")
	i := startProgram(t, programs.Remora, filepath.Join(tempDir(t), "dev"), smallWithClass("{replicas: 3}"), b.flag,
		"--sidecar-arg=--inline-manifest-bytes=200")
	i.inSync("db-0")
	const keeper = "keeper-node-1"
	i.upgrade(keeper, "--binary", old).run(time.Minute)
	i.inVolume(fmt.Sprintf(overwriteFile, 16))
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "size limit of the bucket format reached")
	_, version := b.catalog()
	require.EqualValues(t, 1, version)

	i.upgrade(keeper).run(time.Minute)
	i.mustRun("snapshot", "create", "data-db-0", "--dir", i.dir)
	_, version = b.catalog()
	require.EqualValues(t, 3, version)
	i.stop()
}
