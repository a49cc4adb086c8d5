package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/suite"
	"github.com/remora-storage/remora/internal/longtest"
)

// writeRun writes the events of a run. Each line is "TEST ACTION", or "TEST skip REASON".
func writeRun(t *testing.T, lines ...string) string {
	var b bytes.Buffer
	for _, line := range lines {
		fields := strings.SplitN(line, " ", 3)
		events := []event{{Action: "run"}, {Action: fields[1], Elapsed: float64(len(fields[0]))}}
		if fields[1] == "skip" {
			events = []event{events[0], {Action: "output", Output: "  a_test.go:3: " + fields[2] + "\n"},
				{Action: "output", Output: "--- SKIP: (0.00s)\n"}, events[1]}
		}
		for _, e := range events {
			e.Package, e.Test = "github.com/remora-storage/remora/a", fields[0]
			require.NoError(t, json.NewEncoder(&b).Encode(e))
		}
	}
	file := filepath.Join(t.TempDir(), "test.json")
	require.NoError(t, os.WriteFile(file, b.Bytes(), 0o644))
	return file
}

func TestOneRun(t *testing.T) {
	for name, c := range map[string]struct {
		lines       []string
		local, inCI error
	}{
		"passed":     {lines: []string{"TestA pass"}},
		"deferred":   {lines: []string{"TestA pass", "TestB skip " + longtest.Reason}},
		"skipped":    {lines: []string{"TestA pass", "TestB skip needs root"}, inCI: errIncomplete},
		"failed":     {[]string{"TestA pass", "TestB fail"}, errIncomplete, errIncomplete},
		"unfinished": {[]string{"TestA pass", "TestB pause"}, errIncomplete, errIncomplete},
		"retried":    {[]string{"TestA fail", "TestA pass"}, errIncomplete, errIncomplete},
		"empty":      {nil, errIncomplete, errIncomplete},
	} {
		args := []string{"run", writeRun(t, c.lines...)}
		require.ErrorIs(t, run(io.Discard, args, false), c.local, name)
		require.ErrorIs(t, run(io.Discard, args, true), c.inCI, name)
	}
}

func TestSummary(t *testing.T) {
	var out strings.Builder
	file := writeRun(t, "TestSlowest/part pass", "TestSlowest pass", "TestB skip needs root")
	require.NoError(t, run(&out, []string{"run", file}, false))
	require.Contains(t, out.String(), "slowest tests: a.TestSlowest 11 s, a.TestB 5 s\n")
	require.Contains(t, out.String(), "skipped: a.TestB: a_test.go:3: needs root\n")
}

func TestDeferredTestsMustPassLater(t *testing.T) {
	short := writeRun(t, "TestA pass", "TestB skip "+longtest.Reason)
	long, broken := writeRun(t, "TestB pass"), writeRun(t, "TestB fail")
	all := func(files ...string) error { return run(io.Discard, append([]string{"all"}, files...), true) }
	require.ErrorIs(t, all(short), errIncomplete)
	require.NoError(t, all(short, long))
	require.NoError(t, all(long, short))
	require.ErrorIs(t, all(short, long, broken), errIncomplete)
	require.ErrorIs(t, all(short, broken, long), errIncomplete, "a pass in another stage must not hide a failure")
}

func TestFindLongTests(t *testing.T) {
	long := &fstest.MapFile{Data: []byte("package p\nfunc TestLong(t *T) { longtest.Skip(t) }\nfunc TestShort(t *T) {}")}
	found, err := findLongTests(fstest.MapFS{
		"a/b/x_test.go": long, ".remora-dev/x_test.go": long, "bin/x_test.go": long,
		"c/x_test.go": {Data: []byte("package c\nfunc TestOther(t *T) { t.Skip() }")},
		"d/x_test.go": {Data: []byte("package d\nfunc TestRandom(t *T) { eachSeed() }")},
		"d/y_test.go": {Data: []byte("package d\nfunc eachSeed() { longtest.Seeds[int](9) }")},
		"e2e/x_test.go": {Data: []byte(`package e2e
			func TestMain(m *M) { supervisor.Main() }
			func TestMount(t *T) { mount() }
			func TestFaults(t *T) { longtest.Skip(t) }`)},
	})
	require.NoError(t, err)
	require.Equal(t, longTests{
		packages: []string{"./a/b", "./d", "./e2e"},
		fixed:    []string{"TestLong", "TestRandom", "TestMount"},
		rotated:  []string{"TestFaults"},
	}, found)
}

func TestTurnsCoverEveryLongTest(t *testing.T) {
	long := longTests{rotated: strings.Fields("a b c d e f g h i")}
	var covered []string
	for turn := suite.Turn(1); turn <= suite.Turns; turn++ {
		covered = append(covered, long.rotatedIn(turn)...)
	}
	require.ElementsMatch(t, long.rotated, covered)
	require.Equal(t, long.rotated, long.rotatedIn(0))
}

func TestCPUTimeOfAPackage(t *testing.T) {
	out, err := exec.Command("../../hack/scripts/timed", "bash", "-c", "for i in {1..50000}; do :; done; false").CombinedOutput()
	require.Error(t, err, "the exit status must be passed on")
	used := usage{}.plus(event{Output: string(out)}).plus(event{Elapsed: 3})
	require.Positive(t, used.cpu, "%s", out)
	require.EqualValues(t, 3, used.wall)
}
