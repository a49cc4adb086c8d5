package journal

import (
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
)

func noContent() error { return nil }

// faultJournal opens a journal on a disk whose syncs of a range leave the other pages dirty.
func faultJournal(t *testing.T, rng *rand.Rand) (*faultfs.FS, *Journal) {
	fs := faultfs.New(rng)
	require.NoError(t, fs.MkdirAll(testDir, 0o700))
	require.NoError(t, syncDir(fs, "/"))
	j, _ := mustOpen(t, testOptions(fs))
	return fs, j
}

// appendRecord appends a payload and its binding, and returns their bodies.
func appendRecord(t *testing.T, j *Journal, index uint64, bytes int) []string {
	payload := strings.Repeat(string(rune('a'+index%26)), bytes)
	mustAppend(t, j, payload)
	binding := Binding{Index: index, Term: 1, Epoch: 1, Seq: index, Count: 1}
	_, err := j.AppendBinding(7, 8, binding)
	require.NoError(t, err)
	return []string{payload, string(binding.AppendTo(nil))}
}

// distinctBodies returns the bodies of a log's frames, without repetitions.
func distinctBodies(t *testing.T, fs *faultfs.FS) (bodies []string) {
	var frames []seen
	sum, err := Scan(testOptions(fs), collect(&frames))
	require.NoError(t, err)
	require.Empty(t, sum.BadCopies)
	for _, f := range frames {
		bodies = append(bodies, f.body)
	}
	return slices.Compact(bodies)
}

// TestOverlappedBatchesSurvivePowerCuts syncs batches in any order while later ones are unsynced.
func TestOverlappedBatchesSurvivePowerCuts(t *testing.T) {
	type pending struct {
		batch  Batch
		frames int
	}
	rng := rand.New(rand.NewPCG(1, 2))
	fs, j := faultJournal(t, rng)
	var appended []string
	var open []pending
	for index := uint64(1); index <= 200; index++ {
		appended = append(appended, appendRecord(t, j, index, 1+rng.IntN(9000))...)
		batch, err := j.EndBatch()
		require.NoError(t, err)
		require.Equal(t, batch.End, j.End())
		batch.Write()
		if open = append(open, pending{batch, len(appended)}); len(open) <= rng.IntN(4) {
			continue
		}
		i := rng.IntN(len(open))
		synced, err := j.SyncAhead(open[i].batch.End, noContent)
		require.NoError(t, err)
		require.GreaterOrEqual(t, synced, open[i].batch.End)

		found := distinctBodies(t, fs.Image(rng, faultfs.LoseAll, nil))
		require.GreaterOrEqual(t, len(found), open[i].frames, "index %d", index)
		require.True(t, slices.Equal(appended[:len(found)], found), "index %d", index)
		open = slices.Delete(open, i, i+1)
	}
}

// TestBatchesShareNoPage checks the condition under which the kernel writes two batches concurrently.
func TestBatchesShareNoPage(t *testing.T) {
	for bytes := 1; bytes < pageBytes+200; bytes += frameAlign {
		fs, j := faultJournal(t, rand.New(rand.NewPCG(1, 2)))
		appendRecord(t, j, 1, bytes)
		first, err := j.EndBatch()
		require.NoError(t, err)
		again, err := j.EndBatch()
		require.NoError(t, err)
		require.Equal(t, first.End, again.End)
		require.True(t, again.Empty() && !first.Empty())

		lastPage := (int64(first.End-j.cur.base) - 1) / pageBytes
		fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
			require.Greater(t, op.Off/pageBytes, lastPage, "after a payload of %d bytes", bytes)
		}})
		appendRecord(t, j, 2, 1)
	}
}

// TestAnEntryEndsTheRepetitions covers a binding whose repetition would void the entries after it.
func TestAnEntryEndsTheRepetitions(t *testing.T) {
	_, j := faultJournal(t, rand.New(rand.NewPCG(1, 2)))
	appendRecord(t, j, 1, 1)
	end, err := j.AppendEntry(7, 8, Entry{Index: 2, Term: 1})
	require.NoError(t, err)
	batch, err := j.EndBatch()
	require.NoError(t, err)
	require.Equal(t, end, batch.End)
}

func TestABatchEndsOnAFullDisk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	fs, j := faultJournal(t, rng)
	want := appendRecord(t, j, 1, 100)
	refused := false
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind != faultfs.Write || refused {
			return nil
		}
		refused, op.Part = true, 200
		return syscall.ENOSPC
	}})
	batch, err := j.EndBatch()
	require.NoError(t, err)
	require.True(t, refused)
	_, err = j.SyncAhead(batch.End, noContent)
	require.NoError(t, err)
	want = append(want, appendRecord(t, j, 2, 100)...)
	_, err = j.Sync()
	require.NoError(t, err)
	require.Equal(t, want, distinctBodies(t, fs.Image(rng, faultfs.LoseAll, nil)))
}
