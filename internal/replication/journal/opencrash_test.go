package journal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// tornStates returns disk images that a power cut can leave. They are built explicitly because
// random crashes rarely produce them.
func tornStates(t *testing.T) map[string]*vfs.MemFS {
	// The page of an unsynced frame is lost, but four later segments reached the disk.
	long, _ := crashable(t)
	j, _ := mustOpen(t, testOptions(long))
	mustAppend(t, j, "synced")
	mustSync(t, j)
	mustAppend(t, j, "not synced, not lost")
	lost := j.End()
	for len(j.segs) < 5 {
		mustAppend(t, j, strings.Repeat("x", 7000))
	}
	clear(fileBytes(t, long, 1)[lost-j.segs[0].base:][:4096])

	// In a segment with a synced header, the first frame is lost and the second survives.
	first, _ := crashable(t)
	j, _ = mustOpen(t, testOptions(first))
	mustAppend(t, j, "synced")
	require.NoError(t, j.Close())
	j, _ = mustOpen(t, testOptions(first))
	mustAppend(t, j, "lost")
	mustAppend(t, j, "behind the end of the log")
	clear(fileBytes(t, first, 2)[headerPageBytes:][:64])

	// The first frame is lost and the second survives, in a journal with only one segment.
	only, _ := crashable(t)
	j, _ = mustOpen(t, testOptions(only))
	mustAppend(t, j, "lost")
	mustAppend(t, j, "behind the end of the log")
	clear(fileBytes(t, only, 1)[headerPageBytes:][:64])
	return map[string]*vfs.MemFS{"long": long, "first": first, "only": only}
}

func crashable(t testing.TB) (*vfs.MemFS, Options) {
	fs := vfs.NewCrashableMem()
	require.NoError(t, fs.MkdirAll(testDir, 0o700))
	require.NoError(t, syncDir(fs, "/"))
	return fs, testOptions(fs)
}

// TestCrashWithinOpen cuts the power at each operation of a recovery and checks that the next
// recovery finds the same log.
func TestCrashWithinOpen(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for name, state := range tornStates(t) {
		var want []seen
		_, err := Scan(testOptions(state), collect(&want))
		require.NoError(t, err)
		for _, percent := range []int{0, 50, 100} {
			t.Run(fmt.Sprintf("%s/%d%%", name, percent), func(t *testing.T) {
				ops := 0
				for at := 1; ; at++ {
					mem := state.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
					after := openCutAt(mem, at, vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
					if after == nil {
						break
					}
					ops++
					var got []seen
					_, err := Open(testOptions(after), collect(&got))
					require.NoError(t, err, "power cut at operation %d", at)
					require.Equal(t, bodies(want), bodies(got), "power cut at operation %d", at)
				}
				require.Greater(t, ops, 5)
			})
		}
	}
}

// openCutAt opens the journal and returns the disk image after a power cut at the given operation.
// It returns nil if Open finishes before that operation.
func openCutAt(mem *vfs.MemFS, at int, cfg vfs.CrashCloneCfg) *vfs.MemFS {
	var after *vfs.MemFS
	fs := &faultFS{FS: mem, before: func(string, string, int) (int, error) {
		if at--; at == 0 {
			after = mem.CrashClone(cfg)
		}
		if after != nil {
			return 0, errCrash
		}
		return 0, nil
	}}
	_, _ = Open(testOptions(fs), func(Frame) error { return nil })
	return after
}

// TestVisitedHasSyncMark checks that losing a frame that Open has visited is reported as
// corruption, not treated as a torn tail, because the caller may have acted on the frame.
func TestVisitedHasSyncMark(t *testing.T) {
	fs, o := crashable(t)
	j, _ := mustOpen(t, o)
	mustAppend(t, j, "never synced by the process that wrote it")
	mustOpen(t, o)
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	fileBytes(t, fs, 1)[headerPageBytes+frameHeaderBytes] ^= 1
	_, err := Open(testOptions(fs), func(Frame) error { return nil })
	var damage *DamageError
	require.ErrorAs(t, err, &damage)
}

// TestNamesAreDurable crashes a process between a rename and the directory sync. The next process
// must not write synced frames to a file whose name is not durable.
func TestNamesAreDurable(t *testing.T) {
	mem, _ := crashable(t)
	dead := false
	fs := &faultFS{FS: mem, before: func(op, name string, _ int) (int, error) {
		if dead = dead || op == "sync" && name == "dir" && exists(mem, segmentName(2)); dead {
			return 0, errCrash
		}
		return 0, nil
	}}
	j, _ := mustOpen(t, testOptions(fs))
	mustAppend(t, j, "one")
	mustSync(t, j)
	require.ErrorIs(t, j.Prepare(), errCrash)

	j, _ = mustOpen(t, testOptions(mem))
	mustAppend(t, j, "two")
	mustSync(t, j)
	_, frames := mustOpen(t, testOptions(mem.CrashClone(vfs.CrashCloneCfg{})))
	require.Equal(t, []string{"one", "two"}, bodies(frames))
}

func exists(fs vfs.FS, name string) bool {
	_, err := fs.Stat(testDir + "/" + name)
	return err == nil
}

// TestPreparedIsBlank checks that a recycled segment file has zeroed headers until it is activated.
func TestPreparedIsBlank(t *testing.T) {
	mem, o := crashable(t)
	j, _ := mustOpen(t, o)
	for len(j.segs) < 2 {
		mustAppend(t, j, strings.Repeat("x", 9000))
	}
	require.NoError(t, j.Release(mustSync(t, j)))
	require.True(t, exists(mem, freeName(1)))
	require.NoError(t, j.Prepare())
	require.False(t, exists(mem, freeName(1)))
	b := fileBytes(t, mem.CrashClone(vfs.CrashCloneCfg{}), 3)
	require.Equal(t, make([]byte, headerPageBytes), b[:headerPageBytes])
	require.Equal(t, make([]byte, headerPageBytes), b[len(b)-headerPageBytes:])
	require.NotEqual(t, make([]byte, headerPageBytes), b[headerPageBytes:2*headerPageBytes], "it is a recycled file")
}
