package powercut

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestShutdownExt4 and TestShutdownXFS make the kernel discard unflushed data at a random point of
// a history, using FS_IOC_SHUTDOWN without a journal flush.
func TestShutdownExt4(t *testing.T) { shutDown(t, ext4, *shutdowns) }

func TestShutdownXFS(t *testing.T) { shutDown(t, xfs, *shutdowns) }

// These values are _IOR('X', 125, __u32) and FS_SHUTDOWN_FLAGS_NOLOGFLUSH in linux/fs.h.
const (
	fsShutdown   = 0x8004587d
	noJournaling = 2
)

func shutDown(t *testing.T, fs fileSystem, n int) {
	l := newLab(t, fs)
	caught := 0
	for i := range n {
		require.True(t, t.Run(fmt.Sprintf("round=%d", i), func(t *testing.T) {
			if l.shutDown(t) {
				caught++
			}
		}), "VIOLATION: seed %d", l.seed)
	}
	t.Logf("%s: seed %d: %d shutdowns, %d of them while the history ran; 0 violations", fs.name, l.seed, n, caught)
}

// shutDown runs one round: it starts a history, shuts the file system down, remounts it and
// verifies the volume. It reports whether the shutdown interrupted the history.
func (l *lab) shutDown(t *testing.T) bool {
	l.tally.runs++
	dir := l.directory(t)
	image := filepath.Join(dir, "disk.img")
	copyFile(t, image, l.empty)
	m, err := l.fs.mount(image, filepath.Join(dir, "mnt"), false)
	require.NoError(t, err)
	j := job{Root: m.dir, Notes: filepath.Join(dir, "notes"), Seed: l.rng.Uint64(), Steps: 400}
	after := time.Duration(l.rng.IntN(500)) * time.Millisecond
	down := make(chan error, 1)
	go func() { down <- shutDownAfter(m.dir, j.Notes, after) }()
	end := j.run(t)
	require.NoError(t, <-down)
	require.Contains(t, []int{endDone, endFailed, exitPanic}, end.code, end.output)
	if end.code == exitPanic {
		requireFatal(t, end)
	}
	require.NoError(t, m.unmount())
	require.True(t, l.verifyImage(t, image, j.Notes), "the file system is broken")
	return end.code != endDone
}

// shutDownAfter waits until the worker has created its volume, sleeps for the given time, and shuts
// the file system down.
func shutDownAfter(dir, notes string, after time.Duration) error {
	for {
		if n, err := replicationtest.ReadNotes(notes); err == nil && n.Started() >= 0 {
			break
		}
		time.Sleep(time.Millisecond) // the notes file is the worker's only progress signal
	}
	time.Sleep(after)
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = unix.IoctlSetPointerInt(int(f.Fd()), fsShutdown, noJournaling)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// verifyImage mounts a disk image and verifies its volume against the end of a history. It returns
// false if a torn write has made the file system unmountable.
func (l *lab) verifyImage(t *testing.T, image, notesFile string) bool {
	notes, err := replicationtest.ReadNotes(notesFile)
	require.NoError(t, err)
	m, err := l.fs.mount(image, filepath.Join(filepath.Dir(image), "check"), false)
	if broken(err) {
		return false
	}
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			_ = unix.Unmount(m.dir, unix.MNT_DETACH)
		}
	})
	h := notes.History(t, rand.New(rand.NewPCG(l.rng.Uint64(), 0)), replicationtest.End)
	require.NoError(t, checktest.Intact(disk.OS, m.dir, h.Key()))
	h.Recover(disk.OS, m.dir)
	h.Check(false)
	for range 3 {
		h.Step()
	}
	require.NoError(t, h.Sync())
	h.Stop()
	require.NoError(t, m.unmount())
	return true
}
