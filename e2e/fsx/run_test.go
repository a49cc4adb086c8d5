package fsx

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

// worker is this test binary, running as a child process.
type worker struct {
	t    *testing.T
	name string
	cmd  *exec.Cmd
	out  supervisor.Output
	done chan struct{}
	err  error // exit result, valid once done is closed
}

// startWorker starts the named worker. The worker is killed when the test ends.
func startWorker(t *testing.T, role string, args ...string) *worker {
	t.Helper()
	w := &worker{t: t, name: role + " " + strings.Join(args, " "), done: make(chan struct{})}
	w.cmd = exec.Command(programs.Self, append([]string{"worker", role}, args...)...)
	w.cmd.Dir, w.cmd.Stdout, w.cmd.Stderr, w.cmd.Env = programs.Base, &w.out, &w.out, workerEnv()
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	require.NoError(t, w.cmd.Start())
	go func() { w.err = w.cmd.Wait(); close(w.done) }() // the cleanup ends this goroutine
	t.Cleanup(w.end)
	return w
}

// workerEnv returns an environment in which a binary built with the race detector exits without its
// usual one-second delay.
func workerEnv() []string { return append(os.Environ(), "GORACE=atexit_sleep_ms=0") }

// end kills the worker. A process that is blocked on the mount cannot be killed until the mount is
// aborted, so end aborts the mounts after a minute.
func (w *worker) end() {
	_ = syscall.Kill(-w.cmd.Process.Pid, syscall.SIGKILL) // the worker may have exited
	select {
	case <-w.done:
	case <-time.After(time.Minute):
		w.t.Errorf("%s hangs in the kernel; aborting the mounts", w.name)
		if err := supervisor.AbortMounts(programs.Base); err != nil {
			w.t.Error(err)
		}
		<-w.done
	}
}

// killer kills the sidecar while workers run. If it has no instance, it only waits for the workers.
type killer struct {
	i        *instance
	r        *rand.Rand
	pid      int // PID of the serving sidecar, or 0 if unknown
	left     int // remaining number of kills and upgrades
	done     int // number of kills so far
	upgrades int // number of upgrades (graceful restarts) so far
}

func newKiller(i *instance, seed uint64) *killer {
	return &killer{i: i, r: rand.New(rand.NewPCG(seed, 3)), left: *kills}
}

// wait waits for the workers and requires success. If kill is set, it kills the sidecar at random
// intervals meanwhile. The function repeat returns the command that reproduces the run of worker n.
func (k *killer) wait(t *testing.T, all []*worker, kill bool, repeat func(n int) string) {
	t.Helper()
	limit, pause := time.After(*workTime), 20 // kill early at first, before fast workers can finish
	for n, w := range all {
		for running := true; running; {
			var next <-chan time.Time
			if kill && k.left > 0 {
				// Let the workers run between kills.
				next = time.After(time.Duration(k.r.IntN(pause)) * time.Millisecond)
			}
			select {
			case <-w.done:
				running = false
			case <-next:
				k.kill()
				pause = 250
			case <-limit:
				require.FailNow(t, "timed out waiting for a worker to exit", "%s\n%s", w.name, w.out.String())
			}
		}
		require.NoError(t, w.err, "%s\n%s\nrepeat with: %s", w.name, w.out.String(), repeat(n))
	}
}

func (k *killer) String() string {
	return fmt.Sprintf("%d kills of the sidecar, %d upgrades", k.done, k.upgrades)
}

// kill kills the sidecar, or occasionally replaces it with `remora dev upgrade`.
func (k *killer) kill() {
	k.left--
	if k.done > 0 && k.r.IntN(8) == 0 {
		out, err := k.i.command(startLimit, "dev", "upgrade", "--dir", k.i.dir)
		require.NoError(k.i.t, err, "upgrade: %s", out)
		k.pid, k.upgrades = 0, k.upgrades+1
		return
	}
	if k.pid == 0 {
		pid := k.i.status().PID
		require.NotNil(k.i.t, pid)
		k.pid = *pid
	}
	k.done++
	k.pid = k.i.kill(k.pid, k.r.IntN(5) == 0)
}

// remount stops the volume, runs `remora check`, and mounts the volume again.
func (k *killer) remount() {
	k.i.check()
	k.i.start()
	k.pid = 0
}

// waitUntilEmpty waits until the volume's used space returns to used, the value of the empty
// volume.
func (i *instance) waitUntilEmpty(used uint64) {
	i.t.Helper()
	var now uint64
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if now = i.status().Used; now == used {
			return
		}
	}
	require.FailNow(i.t, "the space of deleted files was not freed", "%d bytes used, %d when it was empty", now, used)
}

// run runs a command and requires success.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *workTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.WaitDelay, cmd.Env = programs.Base, time.Minute, workerEnv()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s %v: %s", name, args, out)
}
