package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

var lazyScale = flag.Int("lazy-scale", 1, "pgbench scale factor in TestLazyRestore")

// memoryBucket starts an in-memory bucket for the duration of the test and returns its --bucket
// flag.
func memoryBucket(t *testing.T) string { return bucketOf(t, faulty.New()) }

// bucketOf serves objects as a bucket for the duration of the test and returns its --bucket flag.
func bucketOf(t *testing.T, objects http.Handler) string {
	server := httptest.NewServer(objects)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return "--bucket=" + server.URL + "/volumes"
}

// withClass returns a StatefulSet and its class, which has one replica unless spec sets the number.
func withClass(spec string) string {
	if !strings.Contains(spec, "replicas") {
		spec = "{replicas: 1, " + spec[1:]
	}
	return statefulSet(1, "20Gi") +
		"---\napiVersion: remora.dev/v1alpha1\nkind: VolumeClass\nmetadata: {name: default}\nspec: " + spec + "\n"
}

// commandOutput runs a remora command and returns its output followed by its error. It adds the
// instance's --dir unless args already contain that flag.
func (i *instance) commandOutput(args ...string) string {
	if !strings.Contains(fmt.Sprint(args), "--dir") {
		args = append(args, "--dir", i.dir)
	}
	out, err := i.supervised.Command(5*time.Minute, args...)
	return fmt.Sprint(string(out), err)
}

func (i *instance) inVolume(script string) string {
	return i.program("", nil, "sh", "-ec", "cd "+i.mount("db-0")+"; "+script).run(5 * time.Minute)
}

// contentBytes returns the bytes that the volume uses, and how many of those bytes exist only in
// the bucket.
func (i *instance) contentBytes() (used, inBucket int64) {
	var all struct {
		Pods []struct {
			Volumes []struct{ Used, InBucket int64 }
		}
	}
	require.NoError(i.t, json.Unmarshal(i.statusJSON(), &all))
	for _, p := range all.Pods {
		for _, v := range p.Volumes {
			return v.Used, v.InBucket
		}
	}
	return 0, 0
}

// waitForArenaSize waits until no replica's arena uses more than the given disk space.
func (i *instance) waitForArenaSize(mebibytes int) {
	i.t.Helper()
	// An arena is also small while synced writes are still only in the journal.
	committed := i.pod("db-0").Volumes[0].CommittedIndex
	require.Eventually(i.t, func() bool { return i.pod("db-0").Volumes[0].AppliedIndex >= committed },
		2*time.Minute, 20*time.Millisecond, "%s", i.out)
	require.Eventually(i.t, func() bool {
		script := "du -m " + i.dir + "/nodes/*/*/*/replicas/*/arena | cut -f1 | sort -n | tail -n 1"
		n, err := strconv.Atoi(strings.TrimSpace(i.program("", nil, "sh", "-c", script).run(time.Minute)))
		return err == nil && n <= mebibytes
	}, 2*time.Minute, 200*time.Millisecond, "%s", i.out)
}

// restoreLazily restores data-db-0 with --lazy into a new dev directory, using only the bucket and
// the volume key. It returns the new directory.
func (i *instance) restoreLazily(bucket string) string {
	dir, key := filepath.Join(tempDir(i.t), "other"), filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	output := i.commandOutput("restore", "data-db-0", "--to", "data-db-0", "--lazy", "--dir", dir, "--key", key, bucket)
	require.Contains(i.t, output, "still in the bucket")
	return dir
}

// TestColdData uses a three-replica volume that holds five times its local limit (evictAbove). The
// data must survive a killed sidecar, the loss of one node and the loss of all nodes. When the
// limit is removed, all data must be downloaded to the local disk again.
func TestColdData(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket, manifest := memoryBucket(t), withClass("{replicas: 3, evictAbove: 16Mi}")
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest, bucket)
	i.inSync("db-0")
	const read = "dd if=file bs=1M iflag=direct status=none | cksum"
	sum := i.inVolume("head -c 80M /dev/urandom | tee file | cksum; sync file")
	i.waitForArenaSize(17)
	require.Contains(t, i.commandOutput("snapshot", "list", "data-db-0"), "stored,automatic,pinned")
	require.Contains(t, i.commandOutput("status"), "Mi in the bucket")
	i.killSidecar("db-0")
	require.Equal(t, sum, i.inVolume(read))

	i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
	i.inSync("db-0")
	require.Equal(t, sum, i.inVolume(read))
	require.Contains(t, i.commandOutput("verify", "data-db-0", "--scrub"), "<nil>")
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "80.0 MiB")
	i.waitForArenaSize(17)
	i.stop()
	out, err := i.supervised.Command(2*time.Minute, "check", i.dir)
	require.NoError(t, err, "%s", out)

	i = start(t, i.restoreLazily(bucket), manifest, bucket)
	require.Equal(t, sum, i.inVolume(read))
	i.waitForArenaSize(17)
	i.stop()
	i = start(t, i.dir, withClass("{}"), bucket)
	i.waitUntilAllLocal()
	i.stop()
	i = start(t, i.dir, withClass("{}"))
	require.Equal(t, sum, i.inVolume(read))
	i.stop()
}

func (i *instance) waitUntilAllLocal() {
	require.Eventually(i.t, func() bool {
		origins, _ := filepath.Glob(i.dir + "/nodes/*/*/*/replicas/*/origin")
		_, inBucket := i.contentBytes()
		return inBucket == 0 && len(origins) == 0
	}, 2*time.Minute, 200*time.Millisecond, "%s", i.out)
}

// TestLazyRestore starts PostgreSQL on a restored volume whose content is still in the bucket.
func TestLazyRestore(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket := memoryBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{}"), bucket)
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres", "--no-sync").
		run(2 * time.Minute)
	pg.start()
	pg.query("CREATE EXTENSION amcheck")
	pg.program("pgbench", "-i", "-q", "-s", strconv.Itoa(*lazyScale)).run(5 * time.Minute)
	pg.query("CHECKPOINT")
	pg.program("pgbench", "-n", "-t", "20").run(time.Minute)
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "data-db-0@1")
	pg.stop()
	dir := i.restoreLazily(bucket)
	require.Contains(t, i.commandOutput("snapshot", "delete", "data-db-0@1"), "still fetches content")

	there := start(t, dir, withClass("{}"), bucket)
	there.inVolume("rm pg/postmaster.pid")
	pg = newPostgres(there)
	pg.start()
	require.Equal(t, 20, pg.rows())
	used, inBucket := there.contentBytes()
	t.Logf("after the first query, %d of %d MiB are here", (used-inBucket)>>20, used>>20)
	pg.program("pg_amcheck", "--all", "--heapallindexed", "--parent-check").run(5 * time.Minute)
	pg.stop()
	there.waitUntilAllLocal()
	require.Contains(t, i.commandOutput("snapshot", "delete", "data-db-0@1"), "is deleted")
	pg.program("pg_checksums", "--check", "-D", pg.data).run(2 * time.Minute)
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "data-db-0@2")
	there.stop()
	i.stop()

	small := strings.Replace(withClass("{maxSize: 1Gi}"), "20Gi", "1Gi", 1)
	i = start(t, i.dir, strings.Replace(small, "name: db", "name: small", 1), bucket)
	require.Contains(t, i.commandOutput("restore", "data-db-0", "--to", "data-copy-0"), "raise maxSize of the class")
	i.stop()
}
