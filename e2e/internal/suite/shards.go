package suite

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// Parallelism is how many tests share the cluster at once. It suits two cores, because the
	// tests mostly wait.
	Parallelism = 4
	// Shards is the number of shards that keeps each one within 30 minutes.
	Shards = 20
	// DurationsFile holds the measured durations, relative to the module's root.
	DurationsFile = Dir + "/testdata/durations.txt"
	// unmeasured is the assumed duration of a test that DurationsFile does not list.
	unmeasured = 2 * time.Minute
)

const durationsHeader = "# Seconds that each test took. To update: go run ./e2e/testreport durations bin/e2e.json\n"

// Durations maps the names of top-level tests to their measured durations.
type Durations map[string]time.Duration

// ReadDurations reads the DurationsFile of the module at root.
func ReadDurations(root string) (Durations, error) {
	text, err := os.ReadFile(filepath.Join(root, DurationsFile))
	if err != nil {
		return nil, err
	}
	d := Durations{}
	for line := range strings.Lines(strings.TrimPrefix(string(text), durationsHeader)) {
		var name string
		var seconds time.Duration
		if _, err := fmt.Sscan(line, &name, &seconds); err != nil {
			return nil, fmt.Errorf("%s: line %q: %w; want a test and its seconds", DurationsFile, line, err)
		}
		d[name] = seconds * time.Second
	}
	return d, nil
}

// Write replaces the DurationsFile of the module at root. It omits tests that no longer exist.
func (d Durations) Write(root string) error {
	tests, err := Tests(root)
	if err != nil {
		return err
	}
	text := []byte(durationsHeader)
	for _, name := range slices.Sorted(maps.Keys(d)) {
		if slices.ContainsFunc(tests, func(t Test) bool { return t.Name == name }) {
			text = fmt.Appendf(text, "%s %.0f\n", name, d[name].Seconds())
		}
	}
	return os.WriteFile(filepath.Join(root, DurationsFile), text, 0o644)
}

// Estimate returns an upper bound for a run of the tests, if each takes its measured time. The
// serial tests run first. In the worst case, the longest parallel test starts last.
func (d Durations) Estimate(tests []Test) time.Duration {
	var serial, parallel, longest time.Duration
	for _, t := range tests {
		if took := d.of(t); t.Parallel {
			parallel, longest = parallel+took, max(longest, took)
		} else {
			serial += took
		}
	}
	return serial + (parallel-longest)/Parallelism + longest
}

func (d Durations) of(t Test) time.Duration { return cmp.Or(d[t.Name], unmeasured) }

// Split divides the tests into n shards of similar duration. It takes the longest test first, and
// adds each to the shard that then finishes earliest.
func (d Durations) Split(tests []Test, n int) [][]Test {
	shards := make([][]Test, n)
	longestFirst := func(a, b Test) int { return cmp.Or(cmp.Compare(d.of(b), d.of(a)), cmp.Compare(a.Name, b.Name)) }
	for _, t := range slices.SortedFunc(slices.Values(tests), longestFirst) {
		ends := make([]time.Duration, n)
		for i, shard := range shards {
			ends[i] = d.Estimate(append(slices.Clip(shard), t))
		}
		best := slices.Index(ends, slices.Min(ends))
		shards[best] = append(shards[best], t)
	}
	return shards
}

// Shard is one of several parts of the suite. It implements flag.Value. The zero value means that
// the suite is not split.
type Shard struct{ Index, Count int }

func (s Shard) String() string { return fmt.Sprintf("%d/%d", s.Index, s.Count) }

// Set parses "i/n", where i counts from 1.
func (s *Shard) Set(text string) error {
	if _, err := fmt.Sscanf(text, "%d/%d", &s.Index, &s.Count); err != nil || s.String() != text || s.Index < 1 || s.Index > s.Count {
		return fmt.Errorf("want i/n with i from 1 to n, such as 1/%d", Shards)
	}
	return nil
}

// Names returns the tests of the shard in the module at root.
func (s Shard) Names(root string) (names []string, err error) {
	tests, err := Tests(root)
	if err != nil {
		return nil, err
	}
	if s.Count > len(tests) {
		return nil, fmt.Errorf("shard %v: the suite has only %d tests", s, len(tests))
	}
	durations, err := ReadDurations(root)
	if err != nil {
		return nil, err
	}
	for _, t := range durations.Split(tests, s.Count)[s.Index-1] {
		names = append(names, t.Name)
	}
	return names, nil
}
