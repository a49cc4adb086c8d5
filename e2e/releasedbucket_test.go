package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket/faulty"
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

// endings lists the ways in which a test terminates the released binary.
var endings = map[string]func(*instance){
	"stopped": (*instance).stop,
	"killed":  func(i *instance) { require.True(i.t, i.end(syscall.SIGKILL)) },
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

// TestReleasedVolumesAndSnapshots creates a file or block volume and two snapshots with the
// released binary. The current binary then checks, mounts and verifies the volume, and restores
// both snapshots.
//
// With one replica, the second snapshot is left as a frozen state, which the current binary must
// upload. That case is omitted with three replicas, because a replica that lags after a restart
// receives a state transfer and drops its frozen states. TestReleasedBucket covers file volumes
// with three replicas.
func TestReleasedVolumesAndSnapshots(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, c := range []struct {
		release
		fs, ending string
		replicas   int
	}{
		{tieringRelease, "", "stopped", 1}, {tieringRelease, "", "killed", 1},
		{tieringRelease, "ext4", "stopped", 1}, {tieringRelease, "ext4", "killed", 3},
		{tieringRelease, "xfs", "stopped", 3}, {tieringRelease, "xfs", "killed", 1},
		{claimsRelease, "", "killed", 1}, {claimsRelease, "ext4", "stopped", 1}, {claimsRelease, "xfs", "killed", 3},
		{sharingRelease, "", "killed", 1}, {sharingRelease, "ext4", "killed", 3},
	} {
		t.Run(fmt.Sprintf("%.7s-%s-%s-%d", c.release, cmp.Or(c.fs, "files"), c.ending, c.replicas), func(t *testing.T) {
			t.Parallel()
			releasedVolume(t, c.binary(t), c.fs, c.replicas, endings[c.ending])
		})
	}
}

func releasedVolume(t *testing.T, old, fs string, replicas int, end func(*instance)) {
	b, frozen := newLocalBucket(t), replicas == 1
	manifest := withFS(smallWithClass(fmt.Sprintf("{replicas: %d}", replicas)), fs)
	i := startProgram(t, old, filepath.Join(tempDir(t), "dev"), manifest, b.flag)
	first := i.inVolume(fmt.Sprintf(overwriteFile, 48))
	i.mustRun("snapshot", "create", "data-db-0", "--name", "first", "--dir", i.dir)
	second := i.inVolume(fmt.Sprintf(overwriteFile, 20))
	b.unavailable.Store(frozen)
	i.mustRun("snapshot", "create", "data-db-0", "--name", "second", fmt.Sprint("--no-wait=", frozen), "--dir", i.dir)
	live := i.inVolume(fmt.Sprintf(overwriteFile, 30))
	end(i)

	report := i.requireIntact()
	require.Equal(t, fs != "", strings.Contains(report, "clean after journal replay"), report)
	b.unavailable.Store(false)
	i = startProgram(t, programs.Remora, i.dir, manifest, b.flag)
	require.Equal(t, live, i.inVolume(readFile))
	if frozen {
		require.Contains(t, report, "second: waiting for upload to the bucket")
		i.awaitStored(2)
	} else {
		require.NotRegexp(t, ` [1-9]\d* bad`, i.verifyReplicas("data-db-0"))
	}
	i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir)
	i.stop()
	i.requireRestores(b, fs, first, "data-db-0@first")
	i.requireRestores(b, fs, second, "data-db-0@second")
}

// TestReleasedBucket lets the released binary create evicted data, a shipped log, a group snapshot,
// a volume key wrapped by a recovery key, and a lazy restore. The current binary must be able to
// use all of them, even after it has added a snapshot and collected garbage in the same bucket.
func TestReleasedBucket(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	eachBucketRelease(t, func(t *testing.T, old string) {
		for name, end := range endings {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				releasedBucket(t, old, end)
			})
		}
	})
}

func releasedBucket(t *testing.T, old string, end func(*instance)) {
	b, dir := newLocalBucket(t), tempDir(t)
	recoveryKey := filepath.Join(dir, "recovery.key")
	public, err := exec.Command(old, "key", "new", recoveryKey).Output()
	require.NoError(t, err)
	recoverable := fmt.Sprintf("bucket: {recoveryKey: %s}", bytes.TrimSpace(public))
	manifest := smallWithClass("{replicas: 3, evictAbove: 16Mi, ship: 1s, " + recoverable + "}")
	i := startProgram(t, old, filepath.Join(dir, "dev"), manifest, b.flag)
	i.waitForShippedLog(time.Time{})
	grouped := i.inVolume(fmt.Sprintf(overwriteFile, 384))
	i.mustRun("snapshot", "group", "create", "monday", "--volume=data", "--dir", i.dir)
	i.waitForArenaSize(17)
	lazy := i.restoreElsewhere(b, "data-db-0@monday", "--lazy")
	shipped, pointInTime := i.inVolume(fmt.Sprintf(overwriteFile, 2)), time.Now()
	live := i.inVolume(fmt.Sprintf(overwriteFile, 1))
	i.waitForShippedLog(time.Now())
	end(i)

	require.Contains(t, i.requireIntact(), "bytes are evicted")
	i = startProgram(t, programs.Remora, i.dir, manifest, b.flag)
	require.Equal(t, live, i.inVolume(readFile))
	require.NotRegexp(t, ` [1-9]\d* bad`, i.verifyReplicas("data-db-0"))
	i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir)
	i.mustRun("snapshot", "create", "data-db-0", "--name", "today", "--dir", i.dir)
	i.mustRun("bucket", "gc", "data-db-0", "--now", "--dir", i.dir)
	i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir)
	i.stop()
	i.requireRestores(b, "", shipped, "data-db-0", "--at", pointInTime.Format(time.RFC3339Nano))
	i.requireRestores(b, "", live, "data-db-0@today")

	there := startProgram(t, programs.Remora, lazy, smallWithClass("{}"), b.flag)
	require.Equal(t, grouped, there.inVolume(readFile), "the lazy restore")
	there.stop()

	// A new machine has only the bucket and the recovery key.
	recovered := filepath.Join(dir, "recovered")
	i.mustRun("key", "recover", recoveryKey, b.flag, "--dir", recovered)
	fromGroup := strings.Replace(smallWithClass("{"+recoverable+"}"),
		"annotations:", "annotations:\n        data.remora.dev/from: '@monday'", 1)
	there = startProgram(t, programs.Remora, recovered, fromGroup, b.flag)
	require.Equal(t, grouped, there.inVolume(readFile), "the group snapshot")
	there.stop()
}

// TestReleasedReplicasShareABucket uses a mixed-version replica group. The followers must evict
// data that an owner of the other version has uploaded, and read it back after the owner's node is
// lost.
func TestReleasedReplicasShareABucket(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	eachBucketRelease(t, replicasShareABucket)
}

func replicasShareABucket(t *testing.T, old string) {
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
