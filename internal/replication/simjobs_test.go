package replication

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// A simulation is deterministic only on one CPU, so a long run is spread over child processes.

var (
	simJobs   = flag.Int("sim-jobs", 0, "number of processes that simulate at once; 0 means one per CPU")
	simReport = flag.String("sim-report", "", "write the totals to this file instead of printing them")
)

// simBatch limits the seeds that one process simulates, because its memory grows with each seed.
const simBatch = 50

// runInChildren simulates all seeds in batches, in up to jobs processes at once.
func (total *simTotal) runInChildren(t *testing.T, jobs int, start time.Time) {
	var mu sync.Mutex
	var children errgroup.Group
	children.SetLimit(jobs)
	dir := t.TempDir()
	for done := 0; done < *simSeeds; done += simBatch {
		first, n := *simFirst+uint64(done), min(simBatch, *simSeeds-done)
		children.Go(func() error {
			if *simStop && len(total.Violations) > 0 { // the batches then run one at a time
				return nil
			}
			batch, out, err := runSimBatch(t, first, n, filepath.Join(dir, fmt.Sprint(first)))
			mu.Lock()
			defer mu.Unlock()
			fmt.Printf("%s", out)
			if err != nil {
				batch.Violations = append(batch.Violations,
					fmt.Sprintf("seeds %d to %d did not finish: %v", first, first+uint64(n)-1, err))
			}
			if total.add(batch); total.Seeds%250 == 0 {
				total.print(start)
			}
			return nil
		})
	}
	require.NoError(t, children.Wait())
}

// runSimBatch simulates n seeds in a child process, and returns their totals and its output.
func runSimBatch(t *testing.T, first uint64, n int, report string) (batch simTotal, out []byte, err error) {
	self, err := os.Executable()
	if err != nil {
		return batch, nil, err
	}
	args := []string{"-test.run=^TestSimulation$", "-test.timeout=30m"}
	flag.Visit(func(f *flag.Flag) {
		if strings.HasPrefix(f.Name, "sim-") {
			args = append(args, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	args = append(args, fmt.Sprint("-sim=", n), fmt.Sprint("-sim-from=", first), "-sim-report="+report)
	if out, err = exec.CommandContext(t.Context(), self, args...).CombinedOutput(); err != nil {
		return batch, out, err
	}
	b, err := os.ReadFile(report)
	if err == nil {
		err = json.Unmarshal(b, &batch)
	}
	return batch, bytes.TrimSuffix(out, []byte("PASS\n")), err
}

// save writes the totals of a child process for its parent.
func (total *simTotal) save(t *testing.T, report string) {
	b, err := json.Marshal(total)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(report, b, 0o600))
}
