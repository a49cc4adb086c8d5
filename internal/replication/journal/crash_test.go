package journal

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/longtest"
)

var (
	crashSeeds = flag.Int("seeds", 30, "number of random histories that TestCrash runs")
	crashSeed  = flag.Uint64("crash.seed", 0, "run TestCrash with this seed only")
)

var errCrash = errors.New("crash")

// crashWorld runs a journal on a disk that crashes at a random operation, and tracks which frames
// must survive.
type crashWorld struct {
	t    testing.TB
	rng  *rand.Rand
	seed uint64

	mem  *vfs.MemFS // the current disk
	next *vfs.MemFS // the disk image after the crash; nil until then
	left int        // operations left until the crash
	log  []string

	full        int  // number of upcoming operations that may fail with ENOSPC
	copyOnWrite bool // overwrites need free space, too
	refused     int  // number of frames rejected with ENOSPC

	j        *Journal
	frames   []seen // frames appended and not known to be lost; lsn is 0 if Append crashed
	ghost    *seen  // a rejected frame that could not be zeroed; recovery may find it last
	ghostAt  int    // index in frames at which ghost would appear
	durable  int    // number of frames that must survive a crash
	released LSN
}

// before is the faultFS hook that counts down to the crash. A power cut may lose any unsynced data.
// A process crash loses nothing, but leaves the data unsynced.
func (w *crashWorld) before(op, name string, size int) (int, error) {
	if w.next != nil {
		return 0, errCrash
	}
	if w.left--; w.left > 0 {
		return w.space(op, name, size)
	}
	w.next = w.mem
	if percent := []int{-1, 0, 20, 50, 80, 100}[w.rng.IntN(6)]; percent >= 0 {
		w.next = w.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: w.rng})
		w.logf("power cut at %s %s, %d%% of unsynced data kept", op, name, percent)
		return 0, errCrash
	}
	n := 0
	if size > 0 {
		n = w.rng.IntN(size + 1)
	}
	w.logf("process dies at %s %s after %d of %d bytes", op, name, n, size)
	return n, errCrash
}

// space simulates a full disk by failing operations with ENOSPC, sometimes after a partial write.
func (w *crashWorld) space(op, name string, size int) (int, error) {
	if w.full == 0 && w.rng.IntN(100) == 0 {
		w.full = 1 + w.rng.IntN(30)
	}
	grows := op == "create" || op == "write" && strings.HasSuffix(name, tempSuffix)
	if w.full == 0 || !grows && (!w.copyOnWrite || op != "write" && op != "rename") {
		return size, nil
	}
	w.full--
	if w.rng.IntN(4) == 0 {
		return size, nil
	}
	n := 0
	if size > 0 && w.rng.IntN(2) == 0 {
		n = w.rng.IntN(size)
	}
	w.logf("no space: %s %s, after %d of %d bytes", op, name, n, size)
	return n, fmt.Errorf("%s %s: %w", op, name, syscall.ENOSPC)
}

func (w *crashWorld) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (w *crashWorld) fatalf(format string, args ...any) {
	w.t.Helper()
	for _, l := range w.log[max(0, len(w.log)-60):] {
		w.t.Log(l)
	}
	w.t.Fatalf("seed %d: %s", w.seed, fmt.Sprintf(format, args...))
}

func (w *crashWorld) options() Options {
	o := testOptions(&faultFS{FS: w.mem, before: w.before})
	o.Rand = chacha(w.rng.Uint64())
	o.MaxFree = 1 + w.rng.IntN(3)
	return o
}

// runUntilCrash opens the journal, runs random operations until the crash, and then switches to the
// disk image that the crash left.
func (w *crashWorld) runUntilCrash() {
	w.next = nil
	w.left = 1 + w.rng.IntN(15)
	if w.rng.IntN(4) > 0 {
		w.left = 1 + w.rng.IntN(400)
	}
	if w.open() {
		for w.next == nil {
			w.step()
		}
	}
	w.mem = w.next
}

func (w *crashWorld) open() bool {
	var scanned, visited []seen
	o := w.options()
	if _, err := w.mem.Stat(testDir); err == nil {
		_, err := Scan(o, collect(&scanned))
		if err != nil {
			w.fatalf("scan: %v", err)
		}
		w.compare(scanned)
	}
	j, err := Open(o, collect(&visited))
	for w.next == nil && disk.IsNoSpace(err) {
		w.logf("open: %v", err)
		visited = nil
		j, err = Open(o, collect(&visited))
	}
	switch {
	case err == nil:
	case errors.Is(err, errCrash):
		w.logf("crash within open")
		return false
	default:
		w.fatalf("open: %v", err)
	}
	w.compare(visited)
	if j.Start() > max(w.released, j.o.firstFrame(1)) {
		w.fatalf("the log starts at %d, released below %d", j.Start(), w.released)
	}
	if len(scanned) != len(visited) {
		w.fatalf("scan saw %d frames, open %d", len(scanned), len(visited))
	}
	w.j, w.frames, w.durable, w.ghost = j, visited, len(visited), nil
	w.logf("open: %d frames, end %d", len(visited), j.End())
	return true
}

// compare checks the frames that recovery visited against the frames that must survive.
func (w *crashWorld) compare(visited []seen) {
	w.t.Helper()
	first := 0
	for first < len(w.frames) && (len(visited) == 0 || w.frames[first].lsn != visited[0].lsn) {
		if f := w.frames[first]; f.end > w.released || f.lsn == 0 {
			break
		}
		first++
	}
	rest := w.frames[first:]
	if n := len(visited) - 1; w.ghost != nil && n >= 0 && first+n == w.ghostAt && visited[n].body == w.ghost.body {
		visited = visited[:n]
	}
	if len(visited) > len(rest) {
		w.fatalf("%d frames visited, at most %d were appended from there on", len(visited), len(rest))
	}
	if first+len(visited) < w.durable {
		w.fatalf("%d frames visited from the %dth on, %d must be durable", len(visited), first, w.durable)
	}
	for i, v := range visited {
		want := rest[i]
		if want.lsn == 0 {
			want.lsn, want.end, want.synced = v.lsn, v.end, v.synced
		}
		if v.synced > v.lsn {
			w.fatalf("frame at %d claims that the log was synced up to %d", v.lsn, v.synced)
		}
		want.synced = v.synced
		if v != want {
			w.fatalf("frame %d is %v, want %v", i, v, want)
		}
	}
}

func (w *crashWorld) step() {
	switch n := w.rng.IntN(100); {
	case n < 70:
		w.append()
	case n < 88:
		count := len(w.frames)
		end, err := w.j.Sync()
		if w.survived("sync", err) {
			if end != w.j.End() || end != w.j.Synced() {
				w.fatalf("synced to %d and %d, end %d", end, w.j.Synced(), w.j.End())
			}
			w.durable = count
		}
	case n < 92:
		w.survived("prepare", w.j.Prepare())
	case n < 99:
		if w.durable == 0 {
			return
		}
		below := w.frames[w.rng.IntN(w.durable)].end
		w.released = max(w.released, below)
		w.survived(fmt.Sprintf("release below %d", below), w.j.Release(below))
	default:
		if w.survived("close", w.j.Close()) {
			w.durable = len(w.frames)
			w.open()
		}
	}
}

func (w *crashWorld) append() {
	size := w.rng.IntN(300)
	switch w.rng.IntN(10) {
	case 0:
		size = w.rng.IntN(50 << 10)
	case 1, 2, 3:
		size = 4096 + PayloadHeaderBytes
	}
	body := make([]byte, size)
	// Leave trailing zeros in some bodies: such a frame can be valid after a partial write.
	for i := range body[:size-w.rng.IntN(2)*w.rng.IntN(size+1)] {
		body[i] = byte(w.rng.Uint32())
	}
	f := seen{kind: KindPayload, group: w.rng.Uint64N(3), replica: w.rng.Uint64N(3), body: string(body)}
	w.frames = append(w.frames, f)
	cut := w.rng.IntN(size + 1)
	end, err := w.j.Append(f.kind, f.group, f.replica, body[:cut], body[cut:])
	last := len(w.frames) - 1
	if w.survived(fmt.Sprintf("append %d bytes", size), err) {
		f.end, f.lsn = end, end-LSN(frameBytes(size))
		w.frames[last], w.ghost = f, nil
	} else if w.next == nil {
		w.frames = w.frames[:last]
		w.refused++
		// A "erase the torn tail" error means that an earlier torn frame blocked the write, so this frame
		// never reached the disk.
		if w.j.torn != 0 && !strings.Contains(err.Error(), "erase the torn tail") {
			w.ghost, w.ghostAt = &f, last
		}
	}
}

// survived reports whether a call succeeded. The only failures allowed are ENOSPC and the crash,
// and after the crash every further call must fail.
func (w *crashWorld) survived(what string, err error) bool {
	w.t.Helper()
	w.logf("%s: %v", what, err)
	if err == nil {
		return true
	}
	if w.next == nil && errors.Is(err, ErrNoSpace) {
		return false
	}
	var failed *FailedError
	if !errors.Is(err, errCrash) || !errors.As(err, &failed) {
		w.fatalf("%s: %v", what, err)
	}
	if _, err := w.j.Append(KindHardState, 0, 0); !errors.Is(err, failed) {
		w.fatalf("append after a failure: %v", err)
	}
	if _, err := w.j.Sync(); !errors.Is(err, failed) {
		w.fatalf("sync after a failure: %v", err)
	}
	return false
}

// TestCrash checks rules 1 to 11 of the Journal comment with random operations and crashes.
//
// The test is known to catch these bugs: CRCs without a seed or without the generation, a prevEnd
// that is ignored or too high, syncing only the current segment, publishing the synced end before
// the sync, appending after a torn write, an Open that syncs nothing, a missing directory sync, and
// a rejected frame that is not zeroed.
func TestCrash(t *testing.T) {
	longtest.Skip(t)
	seeds := []uint64{*crashSeed}
	if *crashSeed == 0 {
		seeds = seeds[:0]
		for range *crashSeeds {
			seeds = append(seeds, rand.Uint64())
		}
	}
	frames, refused := 0, 0
	for _, seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		mem, _ := crashable(t)
		w := &crashWorld{t: t, rng: rng, seed: seed, mem: mem, copyOnWrite: seed%2 == 0}
		for range 8 + rng.IntN(8) {
			w.runUntilCrash()
		}
		frames += len(w.frames)
		refused += w.refused
	}
	t.Logf("%d seeds starting with %d, %d frames in the final logs, %d rejected by a full disk", len(seeds), seeds[0], frames, refused)
}
