package powercut

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// job configures a worker process, which runs a history in the role of a sidecar that may crash.
type job struct {
	Root     string `json:"root"`
	Notes    string `json:"notes"`    // path of the notes file to write
	Position string `json:"position"` // file whose length is the current log position; may be ""
	Seed     uint64 `json:"seed"`
	Steps    int    `json:"steps"`
	Kill     bool   `json:"kill"` // end with SIGKILL instead of a clean shutdown

	Earlier string `json:"earlier"` // notes of the history to continue; "" starts a new history
	At      int64  `json:"at"`      // log position from which that history continues
	Expect  int    `json:"expect"`  // number of the state that must have survived
}

// These are the exit codes of a worker.
const (
	endDone      = 0
	endNoStart   = 3 // the volume could not be opened
	endViolation = 4
	endFailed    = 5 // an operation of the history failed
	endKilled    = -1
)

// ended holds the exit code and output of a worker.
type ended struct {
	code   int
	output string
}

// run runs the job in a child process and waits for that process to exit.
func (j job) run(t testing.TB) ended {
	config, err := json.Marshal(j)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // SIGQUIT prints the stacks
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(os.Environ(), roleEnv+"=worker", baseEnv+"="+string(config))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err = cmd.Run()
	require.NoError(t, ctx.Err(), "the worker hangs: %s", out.String())
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	return ended{cmd.ProcessState.ExitCode(), out.String()}
}

// workerT implements testing.TB for a worker process. A failure exits the process with code.
type workerT struct {
	testing.TB
	code int
}

func (w *workerT) Errorf(format string, args ...any) { fmt.Printf(format+"\n", args...) }
func (w *workerT) Logf(format string, args ...any)   { fmt.Printf(format+"\n", args...) }
func (w *workerT) FailNow()                          { os.Exit(w.code) }
func (w *workerT) Helper()                           {}
func (w *workerT) Name() string                      { return "worker" }
func (w *workerT) Context() context.Context          { return context.Background() }

// workerMain is the main function of a worker process.
func workerMain() int {
	t := &workerT{code: endNoStart}
	var j job
	require.NoError(t, json.Unmarshal([]byte(os.Getenv(baseEnv)), &j))
	notes, err := os.OpenFile(j.Notes, os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_TRUNC, 0o600)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(j.Seed, 0))
	position := func() int64 {
		if j.Position == "" {
			return 0
		}
		info, err := os.Stat(j.Position)
		require.NoError(t, err)
		return info.Size()
	}
	var h *replicationtest.History
	if j.Earlier == "" {
		h = replicationtest.NewHistory(t, rng, disk.OS, j.Root)
		h.NoteTo(notes, position, position())
	} else {
		earlier, err := replicationtest.ReadNotes(j.Earlier)
		require.NoError(t, err)
		h = earlier.History(t, rng, j.At)
		h.NoteTo(notes, position, 0)
		h.Recover(disk.OS, j.Root)
		t.code = endViolation
		h.Expect(j.Expect)
		h.Check(false)
	}
	t.code = endViolation
	if code := j.steps(h, rng); code != endDone {
		return code
	}
	if j.Kill {
		_ = unix.Kill(os.Getpid(), unix.SIGKILL)
	}
	h.Stop()
	return endDone
}

func (j job) steps(h *replicationtest.History, rng *rand.Rand) int {
	for range j.Steps {
		if rng.IntN(2) == 0 {
			writeBack(rng, j.Root)
		}
		err := h.TryStep()
		if err == nil {
			continue
		}
		fmt.Println("step:", err)
		return j.afterFailure(h)
	}
	return endDone
}

// afterFailure retries fsync after a failed operation. If an earlier fsync failed, no later fsync
// may succeed. Otherwise, a successful fsync is recorded in the notes, so that its data must
// survive.
func (j job) afterFailure(h *replicationtest.History) int {
	for range 3 {
		if err := h.Sync(); err != nil {
			continue
		}
		if h.FailedSync() {
			fmt.Println("VIOLATION: fsync succeeded after a failed fsync")
			return endViolation
		}
		h.NoteSynced()
	}
	return endFailed
}

// writeBack starts the writeback of randomly chosen files, as the kernel does under memory
// pressure. The writes are unordered and not flushed.
func writeBack(rng *rand.Rand, root string) {
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || rng.IntN(2) == 0 {
			return nil //nolint:nilerr // the file was deleted meanwhile
		}
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			return nil //nolint:nilerr // the file was deleted meanwhile
		}
		_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		return f.Close()
	})
}
