package simulation

import (
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/internal/longtest"
)

var (
	seeds     = flag.Uint64("seeds", 0, "number of seeds to run (default 10, or 1 with -short)")
	from      = flag.Uint64("from", 1, "first seed")
	seed      = flag.Uint64("seed", 0, "run only this seed, and print its events")
	twice     = flag.Bool("twice", false, "run each seed twice, and compare the hashes of its events")
	keepGoing = flag.Bool("keep-going", false, "continue after a seed has failed")
	until     = flag.String("until", "", "continue until a violation matches this regular expression")
)

// TestSimulation runs the seeds that the flags select, and stops at the first violation.
func TestSimulation(t *testing.T) {
	first, n, events := *from, cmp.Or(*seeds, longtest.Seeds[uint64](10)), io.Writer(nil)
	if *seed != 0 {
		first, n, events = *seed, 1, os.Stdout
	}
	tuneRuntime(t)
	counts, last := map[string]int{}, regexp.MustCompile(*until)
	for s := first; s < first+n; s++ {
		var err error
		if *twice {
			err = runTwice(t, s, counts)
		} else {
			err = runSeed(t, s, counts, events)
		}
		if err != nil {
			fmt.Printf("seed %d: %v\nto replay it: make sim-cluster SEED=%[1]d\n", s, err) // unlike t.Log, at once
			t.Fail()
		}
		if t.Failed() && !*keepGoing && last.MatchString(fmt.Sprint(err)) {
			return
		}
	}
	fmt.Printf("seeds %d to %d:\n%s", first, first+n-1, formatCounts(counts))
	if *twice && !t.Failed() {
		fmt.Println("both runs of each seed had the same events")
	}
}

// TestASeedReplaysExactly compares the events of two runs of each seed.
func TestASeedReplaysExactly(t *testing.T) {
	for s := range longtest.Seeds[uint64](3) {
		if err := runTwice(t, s+1, map[string]int{}); err != nil {
			t.Fatalf("seed %d: %v", s+1, err)
		}
	}
}

// tuneRuntime saves CPU time: only one goroutine runs at a time, and the live heap is small.
func tuneRuntime(t *testing.T) {
	threads, percent := runtime.GOMAXPROCS(1), debug.SetGCPercent(800)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(threads)
		debug.SetGCPercent(percent)
	})
}

// runSeed returns the first violation of a run. events may be nil.
func runSeed(t *testing.T, seed uint64, counts map[string]int, events io.Writer) (violation error) {
	faketime.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seed)
		w := newWorld(seed, counts, events)
		defer w.stop()
		violation = w.run()
	})
	return violation
}

func runTwice(t *testing.T, seed uint64, counts map[string]int) error {
	first, second := sha256.New(), sha256.New()
	if err := runSeed(t, seed, counts, first); err != nil {
		return err
	}
	if err := runSeed(t, seed, map[string]int{}, second); err != nil {
		return fmt.Errorf("only the second run failed: %w", err)
	}
	if a, b := first.Sum(nil), second.Sum(nil); !slices.Equal(a, b) {
		return fmt.Errorf("the events of two runs differ: hashes %.8x and %.8x", a, b)
	}
	return nil
}

// formatCounts lists how often everything took effect, including the actions that never did.
func formatCounts(counts map[string]int) string {
	for _, a := range actions() {
		counts[a.label()] += 0
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, "%9d  %s\n", counts[name], name)
	}
	return text.String()
}
