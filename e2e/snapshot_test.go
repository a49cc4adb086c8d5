package e2e

import (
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

// TestSnapshot takes snapshots of a busy database and starts PostgreSQL on restored volumes: one in
// the same dev directory, and one restored from only the bucket and the key. Each snapshot must
// contain every transaction that was committed before the snapshot began.
func TestSnapshot(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	server := httptest.NewServer(faulty.New())
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	bucket := "--bucket=" + server.URL + "/volumes"
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Gi"), bucket)
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres").run(2 * time.Minute)
	pg.start()
	pg.query("CREATE EXTENSION amcheck")
	pg.program("pgbench", "-i", "-q", "-s", "2").run(3 * time.Minute)
	bench := pg.program("pgbench", "-n", "-c", "2", "-t", "1000000", "--max-tries=1").start()
	var committed []int // committed transactions before each snapshot
	for n := range 2 {
		require.Eventually(t, func() bool { return pg.rows() > 100*(n+1) }, time.Minute, 10*time.Millisecond)
		committed = append(committed, pg.rows())
		out, err := i.supervised.Command(2*time.Minute, "snapshot", "create", "data-db-0", "--dir", i.dir)
		require.NoError(t, err, string(out))
		require.Contains(t, string(out), "data-db-0@"+strconv.Itoa(n+1)+": ")
	}
	bench.kill()
	last := pg.rows()
	pg.stop()

	out, err := i.supervised.Command(2*time.Minute, "restore", "data-db-0@1", "--to", "data-copy-0", "--dir", i.dir)
	require.NoError(t, err, string(out))
	other := filepath.Join(tempDir(t), "other")
	key := filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	out, err = i.supervised.Command(2*time.Minute, "restore", "data-db-0", "--to", "data-db-0", "--dir", other, "--key", key, bucket)
	require.NoError(t, err, string(out))
	out, err = i.supervised.Command(time.Minute, "restore", "data-db-0@1", "--to", "data-copy-0", "--dir", i.dir)
	require.Error(t, err)
	require.Contains(t, string(out)+err.Error(), "that volume exists")
	i.stop()

	there := start(t, other, statefulSet(1, "4Gi"), bucket)
	newPostgres(there).requireRestoredRows(committed[1], last)
	there.stop()
	here := start(t, i.dir, strings.Replace(statefulSet(1, "4Gi"), "name: db", "name: copy", 1), bucket)
	copied := newPostgres(here)
	copied.data = filepath.Join(here.mount("copy-0"), "pg")
	copied.requireRestoredRows(committed[0], last)
	here.stop()
}

// TestSnapshotAfterFailover uses a three-replica volume. An upload must resume after SIGKILL, a new
// owner must upload only changed data, and the class's retention policy must keep one snapshot.
func TestSnapshotAfterFailover(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	objects, reached := faulty.New(), make(chan bool, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, "/pack/1-1") {
			objects.ServeHTTP(w, r)
			return
		}
		select {
		case reached <- true:
		default:
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	manifest := statefulSet(1, "1Gi") + `---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec: {replicas: 3, snapshots: {keep: 1}}
`
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest, "--bucket="+server.URL+"/volumes")
	i.inSync("db-0")
	remora := func(args ...string) string {
		out, err := i.supervised.Command(2*time.Minute, append(args, "--dir", i.dir)...)
		return fmt.Sprint(string(out), err)
	}
	in := func(pod, script string) string {
		return i.program("", nil, "sh", "-ec", "cd "+i.mount(pod)+"; "+script).run(2 * time.Minute)
	}
	in("db-0", "head -c 20M /dev/urandom >file")
	first := make(chan string, 1)
	go func() { first <- remora("snapshot", "create", "data-db-0") }()
	select {
	case <-reached:
	case output := <-first:
		t.Fatal(output)
	}
	i.killSidecar("db-0")
	<-first
	in("db-0", "sync file")
	require.Regexp(t, `data-db-0@2 .* 20.0 MiB +4.0 MiB`, i.awaitStored(1))

	i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
	in("db-0", "dd if=/dev/urandom of=file bs=512k seek=3 count=1 conv=notrunc")
	require.Contains(t, remora("snapshot", "create", "data-db-0"), "0.5 MiB sent\ndata-db-0@2 is deleted")
	require.Contains(t, remora("bucket", "gc", "data-db-0", "--now"), "removed 2 objects")
	require.Contains(t, remora("restore", "data-db-0", "--to", "data-copy-0"), "data-copy-0: data-db-0@3")
	sum := in("db-0", "sha256sum file")
	i.stop()
	i = start(t, i.dir, strings.Replace(statefulSet(1, "1Gi"), "name: db", "name: copy", 1))
	require.Equal(t, sum, in("copy-0", "sha256sum file"))
	i.stop()
}

// rows returns the number of committed pgbench transactions.
func (pg *postgres) rows() int {
	n, err := strconv.Atoi(pg.query("SELECT count(*) FROM pgbench_history"))
	require.NoError(pg.t, err)
	return n
}

// requireRestoredRows starts PostgreSQL on a restored volume, checks that the number of
// transactions is between least and most, and verifies indexes and checksums.
func (pg *postgres) requireRestoredRows(least, most int) {
	pg.t.Helper()
	// Remove the PID file of the original server, which was running during the snapshot.
	pg.i.program("", nil, "rm", filepath.Join(pg.data, "postmaster.pid")).run(time.Minute)
	pg.start()
	rows := pg.rows()
	require.GreaterOrEqual(pg.t, rows, least)
	require.LessOrEqual(pg.t, rows, most)
	pg.program("pg_amcheck", "--all", "--heapallindexed", "--parent-check").run(2 * time.Minute)
	pg.stop()
	pg.program("pg_checksums", "--check", "-D", pg.data).run(2 * time.Minute)
}
