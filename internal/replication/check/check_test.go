package check_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/check"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

var (
	seeds = flag.Int("seeds", 3, "number of random histories")
	seed  = flag.Uint64("seed", 0, "run only this seed")
)

// eachSeed runs test as a subtest for each of the seeds 1 to n, or only for the seed given by
// -seed.
func eachSeed(t *testing.T, n int, test func(t *testing.T, rng *rand.Rand)) {
	for i := range n {
		s := uint64(i + 1)
		if *seed != 0 {
			s = *seed
		}
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) { test(t, rand.New(rand.NewPCG(s*0x9e3779b97f4a7c15, s))) })
		if *seed != 0 {
			return
		}
	}
}

// tree returns a fingerprint of every file below a directory.
func tree(t testing.TB, fs disk.FS, dir string) map[string]string {
	found := map[string]string{}
	var walk func(path string)
	walk = func(path string) {
		st, err := fs.Stat(path)
		require.NoError(t, err)
		if !st.IsDir() {
			f, err := fs.Open(path)
			require.NoError(t, err)
			defer f.Close()
			sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
			_, err = io.Copy(sum, f)
			require.NoError(t, err)
			found[path] = fmt.Sprintf("%d bytes %08x", st.Size(), sum.Sum32())
			return
		}
		names, err := fs.List(path)
		require.NoError(t, err)
		slices.Sort(names)
		found[path] = fmt.Sprint(names)
		for _, n := range names {
			walk(filepath.Join(path, n))
		}
	}
	walk(dir)
	return found
}

func read(t testing.TB, fs disk.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	require.NoError(t, err)
	defer f.Close()
	st, err := f.Stat()
	require.NoError(t, err)
	b := make([]byte, st.Size())
	_, err = io.ReadFull(f, b)
	require.NoError(t, err)
	return b
}

func run(t testing.TB, fs disk.FS, dir string) check.Report {
	r, err := check.Run(context.Background(), check.Config{FS: fs, Dir: dir, KeyDir: "keys"})
	require.NoError(t, err)
	return r
}

func requireClean(t testing.TB, fs disk.FS, dir string) check.Report {
	before := tree(t, fs, dir)
	r := run(t, fs, dir)
	for _, f := range r.Findings {
		t.Error(f)
	}
	require.Empty(t, r.Findings)
	require.Equal(t, before, tree(t, fs, dir), "a check must not change a byte")
	return r
}

// crashImage returns the disk image that a crash would leave, with the volume's key file added.
func crashImage(t testing.TB, h *replicationtest.History, cut faultfs.Cut) *faultfs.FS {
	fs := h.Wreck(cut)
	if key := h.Key(); key != nil {
		require.NoError(t, fs.MkdirAll("keys", 0o700))
		write(t, fs, "keys/v.key", []byte(hex.EncodeToString(key)+"\n"))
	}
	return fs
}

func write(t testing.TB, fs disk.FS, path string, b []byte) {
	f, err := fs.Create(path, disk.Category)
	require.NoError(t, err)
	_, err = f.Write(b)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestARecoveredKeyPrecedesThatOfALaterVolume(t *testing.T) {
	s := makeSpecimen(t, rand.New(rand.NewPCG(1, 1)), true)
	for seed := uint64(2); s.h.Key() == nil; seed++ {
		s = makeSpecimen(t, rand.New(rand.NewPCG(seed, 1)), true)
	}
	id := run(t, s.fs, s.h.Root()).Replicas[0].VolumeUID
	require.NoError(t, s.fs.Rename("keys/v.key", "keys/v@"+id+".key"))
	write(t, s.fs, "keys/v.key", bytes.Repeat([]byte("ab"), 32))
	requireClean(t, s.fs, s.h.Root())
}

// TestCleanHistories checks that a disk written by Remora has no findings, wherever a crash
// interrupts it.
func TestCleanHistories(t *testing.T) {
	eachSeed(t, longtest.Seeds(*seeds), func(t *testing.T, rng *rand.Rand) {
		h := replicationtest.NewMemHistory(t, rng)
		defer func() { h.Stop() }()
		images := 0
		for range 3 {
			for range 30 + rng.IntN(60) {
				h.Step()
				if rng.IntN(12) == 0 {
					requireClean(t, crashImage(t, h, replicationtest.AnyCut(rng)), h.Root())
					images++
				}
			}
			h.CrashAndCheck()
		}
		r := requireClean(t, crashImage(t, h, faultfs.LoseAll), h.Root())
		require.Len(t, r.Replicas, 1)
		t.Logf("%d crash images; the last has %+v", images, r.Replicas[0])
	})
}

// TestDirectoryInUseIsSkipped checks that a disk directory that a sidecar is serving is reported
// and not read.
func TestDirectoryInUseIsSkipped(t *testing.T) {
	h := replicationtest.NewMemHistory(t, rand.New(rand.NewPCG(1, 1)))
	defer h.Stop()
	r := run(t, h.FS(), h.Root())
	require.Len(t, r.Findings, 1)
	require.Contains(t, r.Findings[0].String(), "a sidecar is serving this directory")
	require.Empty(t, r.Replicas)
}
