package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var (
	minutes = flag.Float64("minutes", 0,
		"minutes of fault injection in TestPostgresThreeCopies; 0 means a few seconds")
	faultSeed = flag.Uint64("fault-seed", 0,
		"random seed for the faults in TestPostgresThreeCopies; 0 picks one at random")
)

// TestPostgresThreeCopies runs pgbench on a three-replica volume while the replicas' processes are
// killed, paused, partitioned and restarted. No transaction may fail. Then the pod's node fails
// under load, and PostgreSQL must recover on another node with every acknowledged commit.
func TestPostgresThreeCopies(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	faultTime, scale := 12*time.Second, "10"
	if os.Getenv("CI") == "true" {
		faultTime, scale = 8*time.Second, "2"
	}
	if *minutes > 0 {
		faultTime, scale = time.Duration(*minutes*float64(time.Minute)), "50"
	}
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), strings.Replace(replicated(1), "size: 1Gi", "size: 8Gi", 1))
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres").run(5 * time.Minute)
	pg.start()
	pg.program("pgbench", "-i", "-q", "-s", scale).run(20 * time.Minute)
	pg.query("CREATE EXTENSION amcheck; CREATE TABLE acknowledged (n int PRIMARY KEY)")

	bench := pg.program("pgbench", "-n", "-c", "4", "-j", "2", "-T", strconv.Itoa(int(faultTime.Seconds())), "--log", "--log-prefix=tx", "--max-tries=1").start()
	acks := pg.acknowledge(0)
	did := i.injectFaults(faultTime-2*time.Second, bench)
	report := bench.ok(5 * time.Minute)
	require.Contains(t, report, "number of failed transactions: 0 (0.000%)")
	done := number(t, report, "number of transactions actually processed: ")
	require.Equal(t, strconv.Itoa(done), pg.query("SELECT count(*) FROM pgbench_history"))
	t.Logf("%v: %d transactions, longest pause %v", did, done, pg.longest())
	acks.check()
	pg.amcheck()
	i.inSync("db-0")

	// Fail the pod's node under load.
	load := pg.program("pgbench", "-n", "-c", "4", "-j", "2", "-T", "600").start()
	acks = pg.acknowledge(1_000_000)
	acks.more(50)
	i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
	pg.server.kill()
	load.kill()
	acks.kill()
	pg.start()
	acks.check()
	pg.amcheck()
	require.GreaterOrEqual(t, number(t, pg.query("SELECT count(*) FROM pgbench_history")+"\n", ""), done)
	pg.stop()
	pg.program("pg_checksums", "--check", "-D", pg.data).run(5 * time.Minute)
	i.inSync("db-0")
}

func (pg *postgres) amcheck() {
	pg.t.Helper()
	pg.program("pg_amcheck", "--all", "--heapallindexed", "--parent-check").run(20 * time.Minute)
}

// acknowledgements is a psql client that inserts consecutive numbers, one per transaction, and
// prints each number after its commit.
type acknowledgements struct {
	*child
	pg *postgres
}

func (pg *postgres) acknowledge(from int) *acknowledgements {
	pg.t.Helper()
	var script strings.Builder
	for n := range 200_000 {
		fmt.Fprintf(&script, "INSERT INTO acknowledged VALUES (%d) RETURNING n;\n", from+n)
	}
	c := pg.program("psql", "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1").input(script.String()).start()
	return &acknowledgements{c, pg}
}

func (a *acknowledgements) committed() (numbers []string) {
	for _, line := range strings.SplitAfter(a.out.String(), "\n") {
		if n, ok := strings.CutSuffix(line, "\n"); ok {
			if _, err := strconv.Atoi(n); err == nil { // skip any error message from psql
				numbers = append(numbers, n)
			}
		}
	}
	return numbers
}

// more waits for n more acknowledged commits.
func (a *acknowledgements) more(n int) {
	a.t.Helper()
	want := len(a.committed()) + n
	require.Eventually(a.t, func() bool { return len(a.committed()) >= want }, startLimit, 20*time.Millisecond, a.out.String())
}

// check stops the client and verifies that every acknowledged number is in the database.
func (a *acknowledgements) check() {
	a.t.Helper()
	a.kill()
	acked := a.committed()
	require.NotEmpty(a.t, acked)
	first, last := acked[0], acked[len(acked)-1]
	have := a.pg.query(fmt.Sprintf("SELECT count(*) FROM acknowledged WHERE n BETWEEN %s AND %s", first, last))
	require.Equal(a.t, strconv.Itoa(len(acked)), have, "transactions %s to %s were acknowledged", first, last)
	a.t.Logf("%d transactions were acknowledged to a client, and none was lost", len(acked))
}

// injectFaults applies random faults to the processes of the volume's replicas, until limit has
// passed or the process while has exited. It returns the number of faults of each kind.
func (i *instance) injectFaults(limit time.Duration, while *child) map[string]int {
	seed := *faultSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	i.t.Logf("-fault-seed=%d", seed)
	random := rand.New(rand.NewPCG(seed, 1))
	did := map[string]int{}
	faults := []struct {
		name string
		do   func(keeper podStatus)
	}{
		{"owner killed", func(podStatus) { i.killSidecar("db-0") }},
		{"peer killed", func(k podStatus) { i.signal(k, syscall.SIGKILL) }},
		{"peer stopped", func(k podStatus) { i.signal(k, syscall.SIGTERM) }},
		{"peer paused", func(k podStatus) {
			i.signal(k, syscall.SIGSTOP)
			time.Sleep(time.Duration(200+random.IntN(2000)) * time.Millisecond) // duration of the fault
			i.signal(k, syscall.SIGCONT)
		}},
		{"peer partitioned", func(k podStatus) {
			undo := i.blockTraffic(k.Name)
			time.Sleep(time.Duration(200+random.IntN(4000)) * time.Millisecond) // duration of the fault
			undo()
		}},
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		select {
		case <-while.done:
			return did
		case <-time.After(200 * time.Millisecond): // let the load run between faults
		}
		f := faults[random.IntN(len(faults))]
		keeper := i.pod(fmt.Sprint("keeper-node-", 1+random.IntN(2)))
		if keeper.PID == nil {
			continue // the keeper is restarting
		}
		f.do(keeper)
		did[f.name]++
		if random.IntN(2) == 0 {
			i.inSync("db-0")
		}
	}
	return did
}

func (i *instance) signal(p podStatus, s syscall.Signal) {
	_ = syscall.Kill(*p.PID, s) // the process may have exited
}

// blockTraffic drops packets to the port on which a pod serves its replica of data-db-0.
// Connections that the pod opens still work. If nft is unavailable, blockTraffic only logs that
// fact.
func (i *instance) blockTraffic(pod string) (undo func()) {
	i.t.Helper()
	b, err := os.ReadFile(filepath.Join(i.dir, "volumes", "default", "data-db-0.json"))
	require.NoError(i.t, err)
	var object struct {
		Members []struct{ Pod, Address string }
	}
	require.NoError(i.t, json.Unmarshal(b, &object))
	for _, m := range object.Members {
		_, port, err := net.SplitHostPort(m.Address)
		if m.Pod != pod || err != nil {
			continue
		}
		table := fmt.Sprintf("remora_e2e_%d_%s", os.Getpid(), port)
		rules := fmt.Sprintf("table ip %[1]s\ndelete table ip %[1]s\ntable ip %[1]s {\n chain c { type filter hook output priority 0; ip daddr 127.0.0.1 tcp dport %[2]s drop; }\n}\n", table, port)
		undo = func() { _ = exec.Command("nft", "delete", "table", "ip", table).Run() }
		i.t.Cleanup(undo)
		nft := exec.Command("nft", "-f", "-")
		nft.Stdin = strings.NewReader(rules)
		if out, err := nft.CombinedOutput(); err != nil {
			i.t.Logf("cannot block traffic with nft: %v: %s", err, out)
		}
		return undo
	}
	return func() {}
}
