package suite

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const root = "../../.."

// untaggedTests returns the tests that `make test-all` runs in the named packages, by package name.
func untaggedTests(t *testing.T, packages []string) map[string][]Test {
	all := map[string][]Test{}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || dir == "." {
			return err
		}
		// bin may hold the sources of a release, and .remora-dev has mounts that may hang.
		if dir == "bin" || strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata" {
			return fs.SkipDir
		}
		if files, _ := filepath.Glob(filepath.Join(root, dir, "*_test.go")); len(files) > 0 && slices.Contains(packages, entry.Name()) {
			tests, err := testsIn(filepath.Join(root, dir))
			all[entry.Name()] = append(all[entry.Name()], tests...)
			return err
		}
		return nil
	}))
	return all
}

func TestCICoversEveryGuarantee(t *testing.T) {
	guarantees, err := readGuarantees(root)
	require.NoError(t, err)
	var packages []string
	for _, g := range guarantees {
		for _, r := range g.tests {
			packages = append(packages, r.pkg)
		}
	}
	existing := untaggedTests(t, packages)
	existing[""], err = Tests(root)
	require.NoError(t, err)
	for _, g := range guarantees {
		assert.True(t, slices.ContainsFunc(g.tests, func(r reference) bool { return r.bold || r.pkg != "" }),
			"%s: CI runs no test of %q; make one bold", page, g.text)
		for _, r := range g.tests {
			function, _, _ := strings.Cut(r.name, "/")
			assert.True(t, slices.ContainsFunc(existing[r.pkg], func(t Test) bool { return t.Name == function }),
				"%s: %q names %s, which does not exist in package %q, or needs a build tag", page, g.text, r.name, r.pkg)
		}
	}
}

func TestParseGuarantees(t *testing.T) {
	const text = "| x | y |\n|---|---|\n| before | TestNo |\n\n" + heading + "\n\n| guarantee | tests |\n|---|---|\n" +
		"| one: TestNo | **TestA/b-c**, TestB (`-x`); node: TestC, TestD |\n| two | |\n\n## Next\n| after | TestNo |\n"
	require.Equal(t, []guarantee{
		{"one: TestNo", []reference{{"", "TestA/b-c", true}, {"", "TestB", false}, {"node", "TestC", false}, {"node", "TestD", false}}},
		{"two", nil},
	}, parseGuarantees(text))
	require.Equal(t, "^TestA$/^b$|^TestB$", Pattern([]string{"TestA/b", "TestB"}))
}

func TestEveryTestIsInOneShard(t *testing.T) {
	tests, err := Tests(root)
	require.NoError(t, err)
	require.Subset(t, tests, []Test{{"TestNodeLost", false}, {"TestWorkloadKinds", true}})
	var want []string
	for _, test := range tests {
		want = append(want, test.Name)
	}
	for _, n := range []int{1, 2, Shards} {
		var got []string
		for i := 1; i <= n; i++ {
			names, err := Shard{i, n}.Names(root)
			require.NoError(t, err)
			require.NotEmpty(t, names)
			got = append(got, names...)
		}
		require.ElementsMatch(t, want, got)
	}
}

func TestShardsTakeHalfAnHour(t *testing.T) {
	const setUp = 3 * time.Minute // to load the images, and to install and uninstall Remora
	tests, err := Tests(root)
	require.NoError(t, err)
	durations, err := ReadDurations(root)
	require.NoError(t, err)
	for i, shard := range durations.Split(tests, Shards) {
		t.Logf("shard %d: %d tests, %v", i+1, len(shard), durations.Estimate(shard))
		assert.LessOrEqual(t, setUp+durations.Estimate(shard), 30*time.Minute, "raise Shards, and SHARDS in the Makefile")
	}
}

func TestEstimate(t *testing.T) {
	d := Durations{"a": 10 * time.Second, "b": 40 * time.Second, "c": Parallelism * time.Second}
	require.Equal(t, 51*time.Second+unmeasured, d.Estimate([]Test{{"a", false}, {"b", true}, {"c", true}, {"new", false}}))
}

func TestShardSyntax(t *testing.T) {
	var s Shard
	require.NoError(t, s.Set("2/3"))
	require.Equal(t, Shard{2, 3}, s)
	for _, invalid := range []string{"", "1", "0/3", "4/3", "1/3x", "-1/-1"} {
		require.Error(t, new(Shard).Set(invalid), invalid)
	}
}

// TestOnlyGuardedTestsAreParallel checks that no test bypasses the function parallel, which keeps it
// from disturbing the others.
func TestOnlyGuardedTestsAreParallel(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(root, Dir, "*_test.go"))
	require.NoError(t, err)
	for _, name := range files {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		assert.Equal(t, filepath.Base(name) == "parallel_test.go", strings.Contains(string(text), ".Parallel()"), name)
	}
}
