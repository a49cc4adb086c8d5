package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// postgres is a server from Debian's PostgreSQL package. Only its data directory is on the mount.
type postgres struct {
	t       *testing.T
	i       *instance
	bin     string // directory of the PostgreSQL binaries
	data    string
	scratch string // directory for the socket and logs, outside the mount
	server  *child
}

func newPostgres(i *instance) *postgres {
	t := i.t
	t.Helper()
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(t, err)
	if len(found) == 0 {
		t.Skip("needs PostgreSQL: apt-get install postgresql postgresql-contrib")
	}
	pg := &postgres{t: t, i: i, bin: filepath.Dir(slices.Max(found)), data: filepath.Join(i.mount("db-0"), "pg"), scratch: tempDir(t)}
	uid, gid := idsOf(t, "postgres")
	require.NoError(t, os.Chown(pg.scratch, int(uid), int(gid)))
	return pg
}

// program prepares a PostgreSQL command, such as psql or pgbench.
func (pg *postgres) program(name string, args ...string) *child {
	c := pg.i.program("postgres", []string{"PGHOST=" + pg.scratch, "PGDATABASE=postgres", "PGUSER=postgres"}, filepath.Join(pg.bin, name), args...)
	c.cmd.Dir = pg.scratch
	return c
}

func (pg *postgres) start() {
	pg.t.Helper()
	pg.server = pg.program("postgres", "-D", pg.data, "-c", "listen_addresses=", "-c", "unix_socket_directories="+pg.scratch).start()
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if pg.program("pg_isready", "-q").start().wait(10*time.Second) == nil {
			return
		}
		select {
		case <-pg.server.done:
			require.FailNow(pg.t, "postgres ended", "%v\n%s", pg.server.err, pg.server.out.String())
		default:
		}
	}
	require.FailNow(pg.t, "postgres is not ready", pg.server.out.String())
}

// stop performs a fast shutdown of PostgreSQL.
func (pg *postgres) stop() {
	pg.t.Helper()
	require.NoError(pg.t, pg.server.cmd.Process.Signal(syscall.SIGINT))
	pg.server.ok(time.Minute)
}

func (pg *postgres) query(sql string) string {
	pg.t.Helper()
	return strings.TrimSpace(pg.program("psql", "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", sql).run(time.Minute))
}

// TestPostgres runs pgbench while sidecars are killed. No transaction may fail, and the database
// must contain every transaction that pgbench counted.
func TestPostgres(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	scale, seconds := "10", 20
	if os.Getenv("CI") == "true" {
		seconds = 8
	}
	i := startOne(t)
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres").run(2 * time.Minute)
	pg.start()
	began := time.Now()
	pg.program("pgbench", "-i", "-q", "-s", scale).run(3 * time.Minute)
	t.Logf("pgbench -i -s %s: %v", scale, time.Since(began).Round(time.Millisecond))

	bench := pg.program("pgbench", "-n", "-c", "4", "-j", "2", "-T", strconv.Itoa(seconds), "--log", "--log-prefix=tx", "--max-tries=1")
	bench.start()
	kills := 0
	for began = time.Now(); time.Since(began) < time.Duration(seconds)*time.Second-2*time.Second; kills++ {
		time.Sleep(time.Second) // let pgbench run between kills
		i.killSidecar("db-0")
	}
	report := bench.ok(2 * time.Minute)
	require.Contains(t, report, "number of failed transactions: 0 (0.000%)")
	done := number(t, report, "number of transactions actually processed: ")
	require.Equal(t, strconv.Itoa(done), pg.query("SELECT count(*) FROM pgbench_history"))
	t.Logf("%d kills, %d transactions, longest pause %v", kills, done, pg.longest())
	require.Positive(t, done)

	pg.query("CREATE EXTENSION amcheck")
	pg.program("pg_amcheck", "--all", "--heapallindexed", "--parent-check").run(2 * time.Minute)
	pg.stop()
	pg.program("pg_checksums", "--check", "-D", pg.data).run(2 * time.Minute)

	i.stop()
	i.startAgain()
	pg.start()
	require.Equal(t, strconv.Itoa(done), pg.query("SELECT count(*) FROM pgbench_history"))
	pg.stop()
}

// number returns the integer that follows text in report.
func number(t *testing.T, report, text string) int {
	t.Helper()
	_, after, ok := strings.Cut(report, text)
	require.True(t, ok, "no %q in %s", text, report)
	digits, _, _ := strings.Cut(after, "\n")
	n, err := strconv.Atoi(digits)
	require.NoError(t, err)
	return n
}

// longest returns the highest transaction latency in pgbench's logs, whose lines have the format
// "client transaction microseconds script second microsecond".
func (pg *postgres) longest() time.Duration {
	pg.t.Helper()
	logs, err := filepath.Glob(filepath.Join(pg.scratch, "tx.*"))
	require.NoError(pg.t, err)
	require.NotEmpty(pg.t, logs)
	var all []time.Duration
	for _, log := range logs {
		b, err := os.ReadFile(log)
		require.NoError(pg.t, err)
		for _, line := range lines(string(b)) {
			us, err := strconv.ParseInt(strings.Fields(line)[2], 10, 64)
			require.NoError(pg.t, err, fmt.Sprintf("%s: %s", log, line))
			all = append(all, time.Duration(us)*time.Microsecond)
		}
	}
	return slices.MaxFunc(all, cmp.Compare[time.Duration])
}
