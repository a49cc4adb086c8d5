package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var stormKills = flag.Int("kills", 20, "number of sidecar kills in TestStorm (make storm KILLS=N)")

// storm is a mixed load on one volume: pgbench, random file I/O, workers that change directory
// entries, and a probe that measures I/O stalls.
type storm struct {
	t      *testing.T
	i      *instance
	seed   uint64
	stop   string // the workers exit once this file exists
	names  string // directory in which the namers work
	namers []*child
	others []*child
	probe  *child
	pg     *postgres
	bench  chan int // receives the number of completed transactions
}

// startStorm starts the load, which runs until finish is called.
func startStorm(t *testing.T, i *instance) *storm {
	t.Helper()
	s := &storm{t: t, i: i, seed: rand.Uint64(), stop: filepath.Join(tempDir(t), "stop"), bench: make(chan int, 1)}
	t.Logf("seed %d", s.seed)
	mount := i.mount("db-0")
	s.names = filepath.Join(mount, "names")
	s.pg = newPostgres(i)
	s.pg.program("initdb", "-D", s.pg.data, "--auth=trust", "--username=postgres").run(2 * time.Minute)
	s.pg.start()
	s.pg.program("pgbench", "-i", "-q", "-s", "5").run(3 * time.Minute)
	i.program("", nil, "mkdir", "-p", s.names+"/a", s.names+"/b", mount+"/r0", mount+"/r1").run(time.Minute)
	i.program("", nil, "sh", "-c", `echo 0 >"$0"/count`, s.names).run(time.Minute)
	for p := range 8 {
		s.namers = append(s.namers, i.worker("", "names", s.names, s.stop, strconv.Itoa(p), strconv.FormatUint(s.seed+uint64(p), 10)).start())
	}
	for n := range 2 {
		s.others = append(s.others, i.worker("", "random", mount+"/r"+strconv.Itoa(n), s.stop, strconv.FormatUint(s.seed+uint64(n), 10)).start())
	}
	s.probe = i.worker("", "probe", filepath.Join(mount, "probe"), s.stop).start()
	go s.runBench() // returns once the stop file exists
	return s
}

// runBench runs pgbench repeatedly until the stop file exists.
func (s *storm) runBench() {
	done := 0
	defer func() { s.bench <- done }()
	for {
		if _, err := os.Stat(s.stop); err == nil {
			return
		}
		c := s.pg.program("pgbench", "-n", "-c", "4", "-j", "2", "-t", "100", "--max-tries=1")
		if err := c.cmd.Run(); err != nil || !strings.Contains(c.out.String(), "number of failed transactions: 0 (0.000%)") {
			s.t.Errorf("pgbench: %v\n%s", err, c.out.String())
			return
		}
		_, after, _ := strings.Cut(c.out.String(), "number of transactions actually processed: ")
		n, err := strconv.Atoi(strings.Split(after, "/")[0])
		if err != nil {
			s.t.Errorf("pgbench: %v\n%s", err, c.out.String())
			return
		}
		done += n
	}
}

// requireWorkersRunning fails the test if a worker has exited, which means that one of its calls
// failed unexpectedly.
func (s *storm) requireWorkersRunning() {
	s.t.Helper()
	for _, c := range append(append([]*child{s.probe}, s.namers...), s.others...) {
		select {
		case <-c.done:
			require.FailNow(s.t, "an application got an error", "seed %d: %s: %v\n%s", s.seed, c.name, c.err, c.out.String())
		default:
		}
	}
	require.False(s.t, s.t.Failed())
}

// finish stops the load and compares the volume with the workers' models, before and after a
// remount.
func (s *storm) finish() {
	t := s.t
	t.Helper()
	s.requireWorkersRunning()
	require.NoError(t, os.WriteFile(s.stop, nil, 0o644))
	for _, c := range s.others {
		t.Log(strings.TrimSpace(c.ok(time.Minute)))
	}
	var want []string
	calls, counted := 0, 0
	for _, c := range s.namers {
		output := lines(c.ok(time.Minute))
		calls += number(t, c.out.String(), "calls ")
		counted += number(t, c.out.String(), "counted ")
		want = append(want, output[:len(output)-2]...)
	}
	slices.Sort(want)
	s.probe.ok(time.Minute)
	done := <-s.bench
	t.Logf("%d transactions of pgbench, %d calls that change names, %d files at the end", done, calls, len(want))
	same := func(when string) {
		t.Helper()
		require.Equal(t, want, names(s.i.worker("", "describe", s.names).run(time.Minute)), "seed %d, %s", s.seed, when)
		require.Equal(t, strconv.Itoa(counted)+"\n", s.i.program("", nil, "cat", s.names+"/count").run(time.Minute), when)
		require.Equal(t, strconv.Itoa(done), s.pg.query("SELECT count(*) FROM pgbench_history"), when)
	}
	same("before the remount")
	s.pg.query("CREATE EXTENSION IF NOT EXISTS amcheck")
	s.pg.program("pg_amcheck", "--all", "--heapallindexed", "--parent-check").run(2 * time.Minute)
	s.pg.stop()
	time.Sleep(300 * time.Millisecond) // let the kernel release the last closed files
	used := s.i.pod("db-0").Volumes[0].Used
	s.i.stop()
	s.i.startAgain()
	if *blockFS == "" { // unmounting a block volume allocates more blocks
		require.Equal(t, used, s.i.pod("db-0").Volumes[0].Used, "closed, unlinked files used space until the unmount")
	}
	s.pg.start()
	same("after the remount")
	s.pg.stop()
}

// restarts waits until the supervisor has logged at least n sidecar restarts, and returns all of
// them.
func (i *instance) restarts(n int) []restart {
	i.t.Helper()
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if all := servedAgain.FindAllStringSubmatch(i.out.String(), -1); len(all) >= n {
			return parseRestarts(i.t, all)
		}
	}
	require.FailNow(i.t, "timed out waiting for the sidecar to restart", i.out.String())
	return nil
}

// restart is an interval in which no sidecar served the volume.
type restart struct {
	pid      int           // PID of the new sidecar
	until    time.Time     // when the new sidecar began to serve
	downtime time.Duration // from the old sidecar's exit to until
	// exitDelay is the time from the kill to the old sidecar's exit. A killed process exits only
	// after its current system calls, such as fdatasync, return.
	exitDelay time.Duration
}

// from returns the time at which the old sidecar stopped serving.
func (r restart) from() time.Time { return r.until.Add(-r.downtime - r.exitDelay) }

// withKillTimes sets the exitDelay of each restart from the kill times, which must be in ascending
// order.
func withKillTimes(restarts []restart, kills []time.Time) []restart {
	for n := range restarts {
		r := &restarts[n]
		for _, k := range kills {
			if gone := r.until.Add(-r.downtime); k.Before(gone) {
				r.exitDelay = gone.Sub(k)
			}
		}
	}
	return restarts
}

var servedAgain = regexp.MustCompile(`time=(\S+) level=INFO msg="volumes are served again" .*pid=(\d+) .*away=(\S+)`)

func parseRestarts(t *testing.T, all [][]string) []restart {
	t.Helper()
	var found []restart
	for _, m := range all {
		until, err := time.Parse(time.RFC3339Nano, m[1])
		require.NoError(t, err)
		pid, err := strconv.Atoi(m[2])
		require.NoError(t, err)
		downtime, err := time.ParseDuration(m[3])
		require.NoError(t, err)
		found = append(found, restart{pid: pid, until: until, downtime: downtime})
	}
	return found
}

// pauses summarizes the stalls that the probe measured:
//   - the longest stall that overlapped a restart;
//   - the part of a stall that the restart does not explain, split into the wait before and after
//     the restart;
//   - for comparison, the longest stall without a restart.
func (s *storm) pauses(restarts []restart) string {
	s.t.Helper()
	var longest, beyond, before, after, without, downtime, exitDelay time.Duration
	for _, r := range restarts {
		downtime, exitDelay = max(downtime, r.downtime+r.exitDelay), max(exitDelay, r.exitDelay)
	}
	for _, line := range lines(s.probe.out.String()) {
		var from, took int64
		if n, _ := fmt.Sscanf(line, "pause %d %d", &from, &took); n != 2 {
			continue
		}
		began, duration, explained := time.Unix(0, from), time.Duration(took), time.Duration(0)
		for _, r := range restarts {
			if r.until.After(began) && r.from().Before(began.Add(duration)) {
				explained += r.downtime + r.exitDelay
			}
		}
		if explained == 0 {
			without = max(without, duration)
			continue
		}
		longest, beyond = max(longest, duration), max(beyond, duration-explained)
		for _, r := range restarts {
			if end := began.Add(duration); r.until.After(began) && r.from().Before(end) {
				before, after = max(before, r.from().Sub(began)), max(after, end.Sub(r.until))
			}
		}
		if duration-explained > 300*time.Millisecond {
			s.t.Logf("at %s a call took %v, %v beyond the restart", began.UTC().Format("15:04:05.000"), duration,
				duration-explained)
		}
	}
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	out := s.probe.out.String()
	return fmt.Sprintf("%d restarts: longest pause %v, longest restart %v (slowest exit of a killed process %v), longest pause beyond its restart %v (longest before one %v, after one %v); calls without a restart: "+
		"median %v, 99%% of all below %v, longest %v", len(restarts), ms(longest), ms(downtime), ms(exitDelay), ms(beyond), ms(before), ms(after),
		time.Duration(number(s.t, out, "median ")).Round(time.Microsecond), ms(time.Duration(number(s.t, out, "p99 "))), ms(without))
}

// TestStorm repeatedly kills the sidecar under a mixed load. No application may get an error, and
// no acknowledged write may be lost. Sometimes the test also kills the new sidecar before it starts
// serving.
func TestStorm(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startOne(t)
	s := startStorm(t, i)
	r := rand.New(rand.NewPCG(s.seed, 99))
	pid, early, killed := i.served("db-0", 0), 0, []time.Time{}
	for kills := 0; kills < *stormKills; kills++ {
		time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond) // let the load run between kills
		before := len(servedAgain.FindAllString(i.out.String(), -1))
		killed = append(killed, time.Now())
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		second := 0
		if r.IntN(5) == 0 && kills+1 < *stormKills {
			if next := i.pod("db-0").PID; next != nil && *next != pid && syscall.Kill(*next, syscall.SIGKILL) == nil {
				second = *next
				kills++
				early++
			}
		}
		all := i.restarts(before + 1)
		if pid = all[len(all)-1].pid; pid == second {
			pid = i.served("db-0", second) // the second kill hit a sidecar that had just begun to serve
		}
		s.requireWorkersRunning()
	}
	restarts := i.restarts(1)
	s.finish()
	t.Logf("%d kills, %d of them before the sidecar served, %s", *stormKills, early, s.pauses(withKillTimes(restarts, killed)))
	require.NotContains(t, i.out.String(), "aborted")
}
