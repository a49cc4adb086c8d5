package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/remora-storage/remora/internal/longtest"
)

// outcome is how a test ended.
type outcome string

const (
	unfinished outcome = "unfinished"
	passed     outcome = "pass"
	failed     outcome = "fail"
	skipped    outcome = "skip"
	deferred   outcome = "deferred" // skipped by package longtest
)

// result is the outcome of one test. A failure is final: a test that has found wrong data must not
// pass on a retry.
type result struct {
	outcome    outcome
	seconds    float64
	lastOutput string // for a skipped test, the skip reason
}

// results holds the results of one or more runs. Tests are keyed by "package.Test".
type results struct {
	tests    map[string]*result
	packages map[string]usage
}

// event is one line of `go test -json`; see `go doc test2json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

func readResults(files []string) (*results, error) {
	all := &results{tests: map[string]*result{}, packages: map[string]usage{}}
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(all.read(f), f.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return all, nil
}

func (r *results) read(from io.Reader) error {
	one := &results{tests: map[string]*result{}, packages: r.packages}
	for events := json.NewDecoder(from); events.More(); {
		var e event
		if err := events.Decode(&e); err != nil {
			return err
		}
		one.add(e)
	}
	// Merge the results so that the order of the files does not matter.
	for name, test := range one.tests {
		if before := r.tests[name]; before == nil || before.outcome == deferred ||
			before.outcome == passed && test.outcome != deferred {
			r.tests[name] = test
		}
	}
	return nil
}

func (r *results) add(e event) {
	pkg := strings.TrimPrefix(e.Package, "github.com/remora-storage/remora/")
	if e.Test == "" {
		r.packages[pkg] = r.packages[pkg].plus(e)
		return
	}
	name := pkg + "." + e.Test
	if r.tests[name] == nil {
		r.tests[name] = &result{outcome: unfinished}
	}
	test := r.tests[name]
	if test.outcome == failed {
		return
	}
	switch e.Action {
	case "run":
		*test = result{outcome: unfinished}
	case "output":
		text := strings.TrimSpace(e.Output)
		if text != "" && !strings.HasPrefix(text, "---") && !strings.HasPrefix(text, "===") {
			test.lastOutput = text
		}
	case "pass", "fail", "skip":
		test.outcome, test.seconds = outcome(e.Action), e.Elapsed
		if test.outcome == skipped && strings.HasSuffix(test.lastOutput, longtest.Reason) {
			test.outcome = deferred
		}
	}
}

// with returns the sorted names of the tests that have one of the outcomes.
func (r *results) with(outcomes ...outcome) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.tests)), func(name string) bool {
		return !slices.Contains(outcomes, r.tests[name].outcome)
	})
}

// summarize lists the slowest packages and tests, and the tests that did not run.
func (r *results) summarize(out io.Writer) {
	topLevel := map[string]float64{}
	for name, test := range r.tests {
		if _, function, _ := strings.Cut(name, ".Test"); !strings.Contains(function, "/") {
			topLevel[name] = test.seconds
		}
	}
	writeUsage(out, r.packages, 10)
	fmt.Fprintln(out, "slowest tests:", slowest(topLevel, 12))
	for _, name := range r.with(skipped) {
		fmt.Fprintf(out, "skipped: %s: %s\n", name, r.tests[name].lastOutput)
	}
	if n := len(r.with(deferred)); n > 0 {
		fmt.Fprintf(out, "%d long tests deferred to make test-long\n", n)
	}
}

func slowest(seconds map[string]float64, n int) string {
	names := slices.SortedFunc(maps.Keys(seconds), func(a, b string) int {
		return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a, b))
	})
	names = names[:min(n, len(names))]
	for i, name := range names {
		names[i] = fmt.Sprintf("%s %.0f s", name, seconds[name])
	}
	return strings.Join(names, ", ")
}

// errIncomplete means that tests which had to pass did not.
var errIncomplete = errors.New("not all tests have passed")

// require returns errIncomplete if no test ran or if any test has one of the given outcomes. The
// error names those tests.
func (r *results) require(none ...outcome) error {
	names := r.with(none...)
	if len(r.tests) == 0 {
		return fmt.Errorf("%w: no test ran", errIncomplete)
	}
	if len(names) == 0 {
		return nil
	}
	for i, name := range names {
		names[i] = fmt.Sprintf("%s (%s)", name, r.tests[name].outcome)
	}
	return fmt.Errorf("%w: %s", errIncomplete, strings.Join(names, ", "))
}

// checkRun checks one run. Skipped tests are allowed unless strict is set.
func (r *results) checkRun(strict bool) error {
	if strict {
		return r.require(failed, unfinished, skipped)
	}
	return r.require(failed, unfinished)
}

// checkAll checks the combined results of all CI runs.
func (r *results) checkAll(out io.Writer) error {
	fmt.Fprintf(out, "%d passed, %d failed\n", len(r.with(passed)), len(r.with(failed, unfinished, skipped, deferred)))
	return r.require(failed, unfinished, skipped, deferred)
}
