package replicationtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
)

// Small is a tuning for histories of a few dozen steps. It forces frequent segment recycling,
// checkpoints, slot reuse and metadata compaction.
var Small = Tuning{SegmentBytes: 64 << 10, CheckpointBytes: 96 << 10, ReserveBytes: 256 << 10, MemTableBytes: 16 << 10, MaxDelay: 200 * time.Microsecond}

// Crashes explores the crash points of one random history.
//
// One run covers many crash points: at every sync and at some other disk calls, it takes an image
// of what a crash at that instant would leave, while the history continues. Each image must pass
// `remora check`. The image is then recovered and compared with the model. It must contain all
// completed operations after a process crash, and everything that fsync acknowledged after a power
// cut.
//
// Some recoveries are themselves crashed at each of their syncs. The history then continues from
// one of the images, which starts a new generation. In half of the generations the apply loop is
// stalled occasionally, so that checkpoints run with a full apply queue.
type Crashes struct {
	Seed        uint64
	Generations int // number of times that the history continues from a crash; 0 means 4
	Steps       int // maximum steps per generation; 0 means 60
	Points      int // maximum number of crash points; 0 means no limit
	Tuning      Tuning
	// Lie, if set, selects disk calls that report success without taking effect. It is used to
	// plant bugs.
	Lie func(*faultfs.Op) bool
	// StopEarly ends the exploration at the first violation.
	StopEarly bool
	// Devices routes writes, hole punches and syncs through cachefs.Device, as for a block volume.
	Devices bool
	// Snapshots creates and drops frozen states between steps.
	Snapshots bool
}

// Found is the result of an exploration.
type Found struct {
	Points     int
	Kinds      map[string]int // number of crash points by crash type and phase
	Violations []string
	Nonces     int
	Histories  int
}

// Add adds the results of another exploration to f.
func (f *Found) Add(o *Found) {
	f.Points += o.Points
	f.Nonces += o.Nonces
	f.Histories += o.Histories
	f.Violations = append(f.Violations, o.Violations...)
	for k, n := range o.Kinds {
		f.kind(k, n)
	}
}

func (f *Found) kind(k string, n int) {
	if f.Kinds == nil {
		f.Kinds = map[string]int{}
	}
	f.Kinds[k] += n
}

// crashes is a running exploration.
type crashes struct {
	Crashes
	t     testing.TB
	h     *History
	found *Found
	mu    sync.Mutex // guards found and rng
	rng   *rand.Rand
}

// Run runs the exploration and returns its result.
func (c Crashes) Run(t testing.TB) *Found {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // each recovery leaves megabytes of garbage
	if c.Generations == 0 {
		c.Generations = 4
	}
	if c.Steps == 0 {
		c.Steps = 60
	}
	if c.Tuning == (Tuning{}) {
		c.Tuning = Small
		c.Tuning.WriteAhead = c.Seed%3 == 2
		// On a fast machine, a generation ends within the default delay, so nothing would be applied
		// or checkpointed during its steps.
		c.Tuning.ApplyDelay = time.Microsecond
	}
	rng := rand.New(rand.NewPCG(c.Seed, 11))
	fs := faultfs.New(rand.New(rand.NewPCG(c.Seed, 12)))
	require.NoError(t, fs.MkdirAll("node", 0o755))
	require.NoError(t, disk.SyncDir(fs, "/"))
	r := &crashes{Crashes: c, t: t, rng: rng, found: &Found{Histories: 1}}
	r.h = newHistory(t, rand.New(rand.NewPCG(c.Seed, 0)), fs, "node", c.Tuning)
	r.h.devices = c.Devices
	r.h.frozen = &frozenStates{}
	if c.Snapshots { // so that even the first crash points have a frozen state to preserve
		for range 20 {
			require.NoError(t, r.h.TryStep())
		}
		r.h.freezeOrDrop()
	}
	for g := range c.Generations {
		if !r.generation(g) {
			break
		}
	}
	r.h.Stop()
	r.found.Nonces = r.h.Nonces()
	return r.found
}

// left returns the number of crash points that may still be taken.
func (r *crashes) left() int {
	if r.StopEarly && len(r.found.Violations) > 0 {
		return 0
	}
	if r.Points == 0 {
		return 1 << 30
	}
	return r.Points - r.found.Points
}

// generation runs some steps, verifies the crash images taken meanwhile, and continues the history
// from one of them. It returns false when the exploration should end.
func (r *crashes) generation(g int) bool {
	fs, ok := r.h.FS().(*faultfs.FS)
	require.True(r.t, ok)
	col := &collector{fs: fs, lie: r.Lie, rng: rand.New(rand.NewPCG(r.rng.Uint64(), 13)), other: 6, most: r.left(), h: r.h}
	fs.Watch(col.hooks())
	var err error
	slow := r.rng.IntN(2) == 0
	for range 1 + r.rng.IntN(r.Steps) {
		if slow {
			col.hold.step(r.rng.IntN)
		}
		if r.Snapshots && r.rng.IntN(10) == 0 {
			col.hold.end()
			err = r.h.try((*History).freezeOrDrop)
		} else {
			err = r.h.TryStep()
		}
		if err != nil {
			break
		}
	}
	col.hold.end()
	r.h.Stop()
	fs.Watch(nil)
	if err != nil {
		r.violation(fmt.Sprintf("generation %d: a step failed: %s", g, summarize(err)))
		return false
	}
	if len(col.images) == 0 {
		return false
	}
	next := col.images[r.rng.IntN(len(col.images))]
	next.fs = next.fs.Image(r.rng, faultfs.Killed, nil)
	r.verifyAll(g, col.images)
	return r.left() > 0 && r.resumeFrom(g, next)
}

// resumeFrom rewinds the history to a crash image and restarts the machine on that image.
func (r *crashes) resumeFrom(g int, img image) bool {
	h := r.h
	h.states = h.states[:img.hi+1]
	h.synced = img.lo
	if r.Lie != nil {
		img.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if r.Lie(op) {
				return faultfs.ErrPretend
			}
			return nil
		}})
	}
	err := h.try(func(h *History) {
		h.Move(img.fs, "node")
		h.Check(false)
		h.frozen.markDurable(h.group.Store())
	})
	if err != nil {
		r.violation(fmt.Sprintf("generation %d: cannot continue from the crash: %s: %s", g, img.at, summarize(err)))
	}
	return err == nil
}

func (r *crashes) violation(v string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found.Violations = append(r.found.Violations, fmt.Sprintf("seed %d: %s", r.Seed, v))
}

// summarize shortens an assertion failure by removing the stack trace and truncating the volume
// listings.
func summarize(err error) string {
	s := err.Error()
	if _, after, ok := strings.Cut(s, "Error:"); ok {
		s = after
	}
	s = strings.Join(strings.Fields(s), " ")
	return s[:min(len(s), 500)]
}

// verifyAll verifies the images, two at a time.
func (r *crashes) verifyAll(g int, images []image) {
	var wg sync.WaitGroup
	work := make(chan int)
	for range 2 {
		wg.Go(func() {
			for i := range work {
				r.verify(g, images[i], uint64(i))
				images[i].fs = nil
			}
		})
	}
	for i := range images {
		r.mu.Lock()
		left := r.left()
		r.mu.Unlock()
		if left <= 0 {
			break
		}
		work <- i
	}
	close(work)
	wg.Wait()
	// The runtime keeps a used sync.Pool, and with it the closed store that contains it, for two
	// collections. Counted as live, these stores would raise the heap target without bound.
	runtime.GC()
	runtime.GC()
}

// nestedEvery sets how often a recovery is itself crashed: one in nestedEvery.
const nestedEvery = 40

// verify recovers an image and checks that the volume is in an allowed state.
func (r *crashes) verify(g int, img image, n uint64) {
	rng := rand.New(rand.NewPCG(r.Seed<<20^uint64(g)<<16^n, 14))
	h := &History{Machine: &Machine{t: r.t, fs: img.fs, root: "node", rng: rng, replica: r.h.replica, key: r.h.key, tuning: r.Tuning,
		ledger: r.h.ledger}, states: r.h.states[:img.hi+1], synced: img.lo, frozen: r.h.frozen}
	h.setProgress(img.hi, img.lo, img.synced)
	var col *collector
	if !img.nested && rng.IntN(nestedEvery) == 0 {
		col = &collector{fs: img.fs, lie: r.Lie, rng: rand.New(rand.NewPCG(rng.Uint64(), 15)), nested: true, most: 60, other: 20, h: h}
		img.fs.Watch(col.hooks())
	}
	var rotten *faultfs.FS
	if rng.IntN(rotEvery) == 0 {
		rotten = img.fs.Image(rng, faultfs.Killed, nil)
	}
	diagnosis := r.diagnose(img.fs)
	err := h.recoverAndFind()
	if err == nil {
		err = h.try(func(h *History) { r.frozenFound(h.checkFrozen(img.frozen)) })
	}
	h.Stop()
	img.fs.Watch(nil)
	where := "history"
	if img.nested {
		where = "recovery"
	}
	r.point(fmt.Sprintf("%s in %s", img.cut, where))
	if err != nil {
		r.violation(fmt.Sprintf("generation %d: %s: states %d to %d: %s", g, img.at, img.lo, img.hi, summarize(err)))
	}
	if diagnosis != nil {
		r.violation(fmt.Sprintf("generation %d: %s: %v", g, img.at, diagnosis))
	}
	if rotten != nil {
		r.verifyRot(g, h, img, rotten, rng)
	}
	if col == nil || err != nil {
		return
	}
	for i := range col.images {
		in := &col.images[i]
		in.at, in.frozen = img.at+"; then "+in.at, img.frozen
		r.verify(g, *in, n<<16|uint64(i))
	}
}

// diagnose runs `remora check` on an image. It is skipped if Lie is set, because the image may then
// really be corrupt and recovery must be what detects that.
func (r *crashes) diagnose(image *faultfs.FS) error {
	if r.Lie != nil {
		return nil
	}
	return checktest.Intact(image, "node", r.h.key)
}

func (r *crashes) point(kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found.Points++
	r.found.kind(kind, 1)
}

// recoverAndFind starts the machine and finds the history state that the recovered volume matches.
// That state counts as durable from then on.
func (h *History) recoverAndFind() error {
	var got string
	err := h.try(func(h *History) {
		h.Start(false)
		got = DescribeFS(h.t, h.vol)
	})
	if err != nil {
		return err
	}
	for i := len(h.states) - 1; i >= h.synced; i-- {
		if h.states[i] == got {
			h.setProgress(i, i, i)
			return nil
		}
	}
	if i := slices.Index(h.states, got); i >= 0 {
		return fmt.Errorf("%w: found state %d", errWrongState, i)
	}
	return errWrongState
}

var errWrongState = errors.New("the recovered volume matches no allowed state")
