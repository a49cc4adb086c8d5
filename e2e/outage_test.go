package e2e

import (
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestBucketOutage checks that `remora status` reports a bucket outage only while it lasts. After
// packs are lost, `bucket verify` and `snapshot create` must name the affected file, and their
// advice must resolve the problem.
func TestBucketOutage(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	objects := faulty.New()
	server := httptest.NewServer(objects)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{evictAbove: 16Mi}"), "--bucket="+server.URL+"/volumes")
	i.inVolume("mkdir old; head -c 20M /dev/urandom >old/file; sync old/file")
	require.Eventually(t, func() bool { _, n := i.contentBytes(); return n > 0 }, time.Minute, 100*time.Millisecond)
	for _, failing := range []float64{1, 0} {
		objects.Fail(faulty.Faults{Passing: failing, Stall: time.Millisecond})
		i.inVolume("date >new; sync new")
		require.Eventually(t, func() bool {
			return strings.Contains(i.commandOutput("status"), "data-db-0: requests to the bucket have been failing") == (failing > 0)
		}, time.Minute, 200*time.Millisecond)
	}
	for _, key := range objects.Keys() {
		if strings.Contains(key, "/pack/") {
			require.NoError(t, objects.Delete(t.Context(), key))
		}
	}
	require.Contains(t, i.commandOutput("bucket", "verify", "data-db-0"),
		`content of "/old/file" is missing from the bucket`)
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0", "--full", "--name=stuck"),
		`"/old/file" in the volume`)
	i.commandOutput("snapshot", "delete", "data-db-0@stuck")
	i.inVolume(": >old/file")
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0", "--full"), "MiB sent")
	// The replica moves its pin to the new snapshot, and the corrupt snapshot is then deleted.
	require.Eventually(t, func() bool {
		return !strings.Contains(i.commandOutput("bucket", "verify", "data-db-0"), "DAMAGED")
	}, 2*time.Minute, 200*time.Millisecond)
	i.stop()
}

// TestColdDataUnreachable checks that, with a wrong bucket prefix or a lost catalog, `bucket
// verify` never advises deleting data. All files must be readable after following its advice.
func TestColdDataUnreachable(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	objects := faulty.New()
	server := httptest.NewServer(objects)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	dir := filepath.Join(tempDir(t), "dev")
	startWith := func(prefix string) *instance {
		return start(t, dir, withClass("{evictAbove: 16Mi}"), "--bucket="+server.URL+"/volumes/"+prefix)
	}
	i := startWith("prod")
	i.inVolume("head -c 20M /dev/urandom >file; md5sum file >sum; sync file sum")
	require.Eventually(t, func() bool { _, n := i.contentBytes(); return n > 0 }, time.Minute, 100*time.Millisecond)
	i.stop()

	i = startWith("prdo")
	advice := i.commandOutput("bucket", "verify", "data-db-0")
	require.Contains(t, advice, "check the URL and its prefix")
	require.NotContains(t, advice, "delete")
	i.stop()

	for _, key := range objects.Keys() {
		if strings.HasSuffix(key, "/catalogue") {
			require.NoError(t, objects.Delete(t.Context(), key))
		}
	}
	i = startWith("prod")
	advice = i.commandOutput("bucket", "verify", "data-db-0")
	require.Contains(t, advice, "remora bucket repair")
	require.NotContains(t, advice, "delete")
	require.Contains(t, i.commandOutput("bucket", "repair", "data-db-0"), "repaired")
	require.Contains(t, i.commandOutput("bucket", "verify", "data-db-0"), "of cold data: ok")
	i.inVolume("md5sum -c sum")
	i.stop()
}
