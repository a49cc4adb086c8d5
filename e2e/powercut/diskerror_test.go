package powercut

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestDiskErrorsExt4 and TestDiskErrorsXFS make disk writes and flushes fail at random times. A
// failed flush may lose data that the page cache still holds.
func TestDiskErrorsExt4(t *testing.T) {
	longtest.Skip(t)
	diskErrors(t, ext4, *faults)
}

func TestDiskErrorsXFS(t *testing.T) {
	longtest.Skip(t)
	diskErrors(t, xfs, *faults)
}

// exitPanic is the exit code of a Go process that panics.
const exitPanic = 2

// outcomes counts the results of the histories with a disk error.
type outcomes struct {
	fired, stopped, panicked, unnoticed int // results of the first process
	refused, restarted                  int // results of the second process on the same mount
	remounted                           int
}

func diskErrors(t *testing.T, fs fileSystem, n int) {
	l := newLab(t, fs)
	var o outcomes
	for i := range n {
		require.True(t, t.Run(fmt.Sprintf("round=%d", i), func(t *testing.T) { l.diskError(t, &o, i%2 == 0) }), "VIOLATION: seed %d", l.seed)
	}
	t.Logf("%s: seed %d: %d histories, error injected in %d: replica stopped %d, process ended by the metadata store %d, unnoticed %d; "+
		"restarts on the same mount: %d succeeded, %d were refused by the file system; %d mounted again; 0 violations",
		fs.name, l.seed, n, o.fired, o.stopped, o.panicked, o.unnoticed, o.restarted, o.refused, o.remounted)
}

// diskError runs one round with a disk error:
//  1. A worker runs a history, and the disk fails once. The worker itself checks that no fsync
//     succeeds after a failed fsync.
//  2. If restart is set, a second process opens the volume on the same mount, whose page cache may
//     hold data that the disk has lost. That process must serve a state of the history that
//     includes all acknowledged writes, and this state counts as durable from then on. The process
//     is then killed and the power is cut.
//  3. The disk is remounted and must contain all acknowledged writes.
func (l *lab) diskError(t *testing.T, o *outcomes, restart bool) {
	l.tally.runs++
	dir := l.directory(t)
	copyFile(t, filepath.Join(dir, "disk.img"), l.empty)
	d := startRecorder(t, dir)
	m, err := l.fs.mount(d.file(), filepath.Join(dir, "mnt"), true)
	require.NoError(t, err)
	j := job{Root: m.dir, Notes: filepath.Join(dir, "notes"), Position: d.logFile(), Seed: l.rng.Uint64(), Steps: 20 + *steps}
	armed := make(chan struct{})
	f := fault{Flush: l.rng.IntN(3) > 0, After: l.rng.IntN(1 + *steps/4), Count: 1 + l.rng.IntN(2), Lose: l.rng.IntN(3) > 0}
	go func() {
		defer close(armed)
		for {
			if n, err := replicationtest.ReadNotes(j.Notes); err == nil && n.Started() >= 0 {
				break
			}
			time.Sleep(time.Millisecond) // the notes file is the worker's only progress signal
		}
		d.send(t, diskCommand{Fault: &f})
	}()
	end := j.run(t)
	<-armed
	fired := d.send(t, diskCommand{Fault: &fault{}}).Fired
	t.Logf("%+v: failed %d operations; the worker ended with %d: %s", f, fired, end.code, firstLines(end.output))
	o.count(t, end, fired)
	last := j
	if restart {
		last = l.restart(t, o, j)
	}
	if restart && last.Notes != j.Notes {
		l.cutNow(t, d, last)
	}
	_ = m.unmount() // the file system may have shut down; only the disk content matters
	require.NoError(t, d.stop())
	o.remounted++
	require.True(t, l.verifyImage(t, filepath.Join(dir, "disk.img"), last.Notes), "the file system is broken")
}

// firstLines returns the first four nonempty lines of a worker's output, omitting lines with source
// locations.
func firstLines(s string) string {
	var lines []string
	for line := range strings.Lines(s) {
		if line = strings.TrimSpace(line); line != "" && !strings.Contains(line, ".go:") && len(lines) < 4 {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

func (o *outcomes) count(t *testing.T, end ended, fired int) {
	if fired > 0 {
		o.fired++
	}
	switch end.code {
	case endDone:
		if fired > 0 {
			o.unnoticed++
		}
	case endFailed:
		require.NotZero(t, fired, "the volume failed without an injected error: %s", end.output)
		o.stopped++
	case exitPanic:
		requireFatal(t, end)
		require.NotZero(t, fired, "the process panicked without an injected error: %s", end.output)
		o.panicked++
	default:
		require.Fail(t, "worker", "exit code %d: %s", end.code, end.output)
	}
}

// requireFatal checks that a worker's panic came from the metadata store. Pebble treats an I/O
// error on its manifest as fatal.
func requireFatal(t *testing.T, end ended) {
	require.Contains(t, end.output, "panic: metadata store: ")
}

// restart opens the volume in a new process on the same mount and returns that process's job. If a
// file system error prevents the start, it returns the previous job.
func (l *lab) restart(t *testing.T, o *outcomes, before job) job {
	notes, err := replicationtest.ReadNotes(before.Notes)
	require.NoError(t, err)
	j := before
	j.Earlier, j.At, j.Notes = before.Notes, replicationtest.End, before.Notes+"-2"
	j.Seed, j.Steps, j.Kill = l.rng.Uint64(), l.rng.IntN(30), true
	j.Expect = notes.Answered() // only the process died, so the page cache has every write
	end := j.run(t)
	switch end.code {
	case endKilled:
		o.restarted++
		return j
	case endNoStart:
		o.refused++
		require.Regexp(t, "read-only file system|input/output error|mkdir .*: file exists", end.output)
		return before
	default:
		require.Fail(t, "worker", "exit code %d: %s", end.code, end.output)
		return before
	}
}

// cutNow simulates two power cuts at the current end of the disk log and verifies the images.
func (l *lab) cutNow(t *testing.T, d *recorder, j job) {
	log := readLog(t, d.logFile())
	defer func() { require.NoError(t, log.close()) }()
	durable := filepath.Join(d.dir, "durable.img")
	copyFile(t, durable, l.empty)
	c := newCutter(t, log, durable, &l.tally)
	image := filepath.Join(d.dir, "image.img")
	for range 2 {
		c.cut(t, l.rng, image, replicationtest.End)
		l.verifyImage(t, image, j.Notes) // a torn write may make XFS unmountable, which is tolerated
	}
	c.close(t)
}
