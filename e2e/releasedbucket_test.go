package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// localBucket is an in-memory bucket for parallel tests, which cannot set environment variables.
type localBucket struct {
	flag        string
	objects     *faulty.Endpoint
	unavailable atomic.Bool // every request gets status 503
}

var localCredentials = []string{"AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=secret"}

func newLocalBucket(t *testing.T) *localBucket {
	b := &localBucket{objects: faulty.New()}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.unavailable.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		b.objects.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.flag = "--bucket=" + server.URL + "/volumes"
	return b
}

// mustRun runs a command of the binary that the instance was started with, and requires success.
func (i *instance) mustRun(args ...string) string {
	i.t.Helper()
	out, err := i.supervised.Command(5*time.Minute, args...)
	require.NoError(i.t, err, "remora %v: %s", args, out)
	return string(out)
}

// verifyReplicas waits until all replicas of a volume have the same digest and no corrupt block.
func (i *instance) verifyReplicas(volume string) (report string) {
	i.t.Helper()
	require.EventuallyWithT(i.t, func(t *assert.CollectT) {
		out, err := i.supervised.Command(5*time.Minute, "verify", volume, "--scrub", "--dir", i.dir)
		require.NoError(t, err, "%s", out)
		report = string(out)
	}, startLimit, 100*time.Millisecond)
	return report
}

// requireIntact runs the current binary's `remora check -v` on a stopped instance, and returns the
// output. It first waits for the sidecars of a killed supervisor to exit.
func (i *instance) requireIntact() string {
	i.t.Helper()
	for deadline := time.Now().Add(startLimit); ; time.Sleep(10 * time.Millisecond) {
		check := i.program("", nil, programs.Remora, "check", "-v", i.dir).start()
		err := check.wait(5 * time.Minute)
		if out := check.out.String(); !strings.Contains(out, ": lock: ") || time.Now().After(deadline) {
			require.NoError(i.t, err, out)
			return out
		}
	}
}

// smallWithClass is withClass for a volume of 1Gi.
func smallWithClass(spec string) string { return strings.Replace(withClass(spec), "20Gi", "1Gi", 1) }

const (
	// overwriteFile changes the first blocks of a file in place, syncs, and prints its checksum.
	overwriteFile = "dd if=/dev/urandom of=file bs=64k conv=notrunc,fsync status=none count=%d; sync .; cksum <file"
	// readFile prints the checksum of the same file, bypassing the page cache.
	readFile = "dd if=file bs=1M iflag=direct status=none | cksum"
)

// requireRestores restores data-db-0 into a new dev directory, using only the bucket and the volume
// key, and checks that the checksum of its file is want.
func (i *instance) requireRestores(b *localBucket, fs, want string, source ...string) {
	i.t.Helper()
	dir := i.restoreElsewhere(b, source...)
	there := startProgram(i.t, programs.Remora, dir, withFS(smallWithClass("{}"), fs), b.flag)
	require.Equal(i.t, want, there.inVolume(readFile), source)
	there.stop()
}

func (i *instance) restoreElsewhere(b *localBucket, source ...string) (dir string) {
	i.t.Helper()
	dir, key := filepath.Join(tempDir(i.t), "other"), filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	i.mustRun(append([]string{"restore", "--to", "data-db-0", "--dir", dir, "--key", key, b.flag}, source...)...)
	return dir
}

// TestReleasedReplicasShareABucket uses a mixed-version replica group. The followers must evict
// data that an owner of the other version has uploaded, and read it back after the owner's node is
// lost.
func TestReleasedReplicasShareABucket(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old := releasedBinary(t, lastRelease)
	for name, binaries := range map[string]struct{ followers, owner string }{
		"new-owner": {old, programs.Remora}, "old-owner": {programs.Remora, old},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, manifest := newLocalBucket(t), smallWithClass("{replicas: 3, evictAbove: 16Mi}")
			i := startProgram(t, binaries.followers, filepath.Join(tempDir(t), "dev"), manifest, b.flag)
			i.inSync("db-0")
			i.upgrade("db-0", "--binary", binaries.owner).run(time.Minute)
			want := i.inVolume(fmt.Sprintf(overwriteFile, 384))
			i.waitForArenaSize(17)
			require.NotRegexp(t, ` [1-9]\d* bad`, i.verifyReplicas("data-db-0"))
			i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
			require.Equal(t, want, i.inVolume(readFile))
			i.stop()
			i.requireIntact()
		})
	}
}
