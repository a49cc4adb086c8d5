package replication

import (
	"cmp"
	"container/heap"
	"crypto/rand"
	"flag"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"maps"
	mrand "math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var (
	simSeeds = flag.Int("sim", 5, "number of replica groups to simulate")
	simFirst = flag.Uint64("sim-from", 1, "the first seed")
	simSeed  = flag.Uint64("sim-seed", 0, "simulate only this seed, and print its story (the event trace)")
	simStop  = flag.Bool("sim-stop", false, "end at the first violation")
	simSkip  = flag.Uint64("sim-skip", 0, "skip this seed, for example because of a known violation")
	simDisks = flag.Int("sim-disks", 0, "additional disk faults: 1 for bit rot, 2 for bit rot and full disks")
	simTwice = flag.Bool("sim-twice", false,
		"run every seed twice and compare the stories, which cover every event and message")
	simStories = flag.Bool("sim-stories", false, "print the checksum of every story; a pure refactoring must not change any")
)

// TestSimulation runs replica groups in one process, each determined by a seed (see
// e2e/README.md). Disks lose unsynced data; the network drops, delays, duplicates and reorders
// messages; clocks jump; and owners start, crash and restart. The real code runs from the owner's
// Append down to the disk calls. Only time, randomness, the network and the disk are simulated.
//
// The story of a run is its trace of events. The same seed must always produce the same story.
func TestSimulation(t *testing.T) {
	*simSeeds = longtest.Seeds(*simSeeds)
	start, total := time.Now(), newSimTotal()
	switch {
	case *simSeed != 0:
		tuneRuntime(t)
		total.run(t, *simSeed, true)
	case *simSeeds <= simBatch:
		total.runHere(t)
	case *simStop:
		total.runInChildren(t, 1, start)
	default:
		total.runInChildren(t, cmp.Or(*simJobs, runtime.GOMAXPROCS(0)), start)
	}
	if *simReport != "" {
		total.save(t, *simReport)
		return
	}
	total.print(start)
	require.Empty(t, total.Violations)
}

// tuneRuntime configures the Go runtime for simulations, until the test ends.
func tuneRuntime(t *testing.T) {
	procs := runtime.GOMAXPROCS(1) // goroutines run in the order in which they are woken
	gc := debug.SetGCPercent(400)  // the heap is small, and nearly all of it is short-lived
	t.Cleanup(func() {
		runtime.GOMAXPROCS(procs)
		debug.SetGCPercent(gc)
	})
}

// simTotal accumulates the statistics of many simulations.
type simTotal struct {
	Seeds        int
	Simulated    time.Duration
	Events       int
	Faults, Work map[string]int
	Violations   []string
}

func newSimTotal() *simTotal { return &simTotal{Faults: map[string]int{}, Work: map[string]int{}} }

func (total *simTotal) add(more simTotal) {
	total.Seeds += more.Seeds
	total.Simulated += more.Simulated
	total.Events += more.Events
	for k, n := range more.Faults {
		total.Faults[k] += n
	}
	for k, n := range more.Work {
		total.Work[k] += n
	}
	total.Violations = append(total.Violations, more.Violations...)
}

// runHere simulates all seeds in this process.
func (total *simTotal) runHere(t *testing.T) {
	tuneRuntime(t)
	for seed := *simFirst; seed < *simFirst+uint64(*simSeeds); seed++ {
		if seed == *simSkip {
			continue
		}
		total.run(t, seed, false)
		if *simStop && len(total.Violations) > 0 {
			break
		}
	}
}

func (total *simTotal) run(t *testing.T, seed uint64, trace bool) {
	total.runAs(t, seed, trace, true)
}

func (total *simTotal) runAs(t *testing.T, seed uint64, trace, all bool) {
	out := traceIf(trace)
	s := simulate(t, seed, out, all)
	s.checkImages()
	if *simTwice {
		again := simulate(t, seed, out, all)
		require.Equal(t, s.story.Sum64(), again.story.Sum64(),
			"seed %d is not deterministic: %s", seed, firstDifference(s.lines, again.lines))
	}
	total.add(simTotal{Seeds: 1, Simulated: s.lasted, Events: s.count, Faults: s.faults, Work: s.work})
	for _, v := range s.violations {
		total.Violations = append(total.Violations, fmt.Sprintf("seed %d: %s", seed, v))
	}
	if len(s.violations) > 0 || trace || *simStories {
		fmt.Printf("seed %d: %d violations, story %016x, faults %s\n", seed, len(s.violations), s.story.Sum64(), countsOf(s.faults))
	}
}

func traceIf(wanted bool) io.Writer {
	if wanted {
		return os.Stdout
	}
	return nil
}

// firstDifference describes the first line in which two stories differ.
func firstDifference(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("line %d\n%s\n\nor\n\n%s", i, strings.Join(a[max(0, i-3):min(len(a), i+3)], "\n"), strings.Join(b[max(0, i-3):min(len(b), i+3)], "\n"))
		}
	}
	return "one story is a prefix of the other"
}

func (total *simTotal) print(start time.Time) {
	real := time.Since(start)
	fmt.Printf("seeds %d from %d: %.0f simulated s in %.1f s (x%.0f, %.1f seeds/s), %d events\n  faults: %s\n  work: %s\nviolations: %d\n", total.Seeds, *simFirst,
		total.Simulated.Seconds(), real.Seconds(), total.Simulated.Seconds()/real.Seconds(), float64(total.Seeds)/real.Seconds(), total.Events,
		countsOf(total.Faults), countsOf(total.Work), len(total.Violations))
}

func countsOf(m map[string]int) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s %d, ", k, m[k])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// sim is one simulated replica group.
//
// The main goroutine runs events in time order: a message delivery, a tick, a commit, a batch to
// apply, a write by the owner, or a fault. Work that may block, such as an fsync or a commit on a
// slow disk, runs in its own goroutine inside a testing/synctest bubble. After each event the main
// goroutine waits until all other goroutines are blocked, which makes the order deterministic.
type sim struct {
	t     *testing.T
	seed  uint64
	rng   *mrand.Rand // used only by the main goroutine
	plan  simPlan
	begin time.Time
	nodes []*simNode
	story hash.Hash64
	trace io.Writer
	lines []string // the story's lines, kept only for -sim-twice
	count int

	images []simImage // used only by the main goroutine

	mu         sync.Mutex // acquired after any lock of the product code
	events     simQueue
	order      uint64
	wake       chan struct{}
	links      map[[2]uint64]*simLink
	oracle     *simOracle
	acks       []simAck
	faults     map[string]int
	work       map[string]int
	violations []string

	wg      sync.WaitGroup
	healing bool
	ended   bool
	lasted  time.Duration
	owner   *simOwner // the latest owner
	epoch   uint64
	ready   bool // an owner has opened the volume
	stale   []*simOwner
	object  simObject
	origin  *simOrigin // nil unless the volume is restored lazily

	incarnations uint32

	afterFaults func()   // runs when the random faults end
	quorum      []uint64 // if set, owners start only on these nodes

	drillWrites bool         // a drill writes instead of the random workload
	stateDelay  atomic.Int64 // additional duration of each state transfer
}

// simulate runs one seed. If all is false, it omits the features that simPlan.drawLater selects, so
// that the seeds in simRegressionSeeds keep their stories.
func simulate(t *testing.T, seed uint64, trace io.Writer, all bool) *sim {
	return simulateWith(t, seed, trace, func(s *sim) {
		s.plan.replaceNode = mix(seed, 5)%3 == 0
		// A small log forces state transfers after outages.
		s.plan.logBytes = []int64{0, 4 << 10, 64 << 10}[mix(seed, 6)%3]
		if s.plan.disks = *simDisks; all {
			s.plan.drawLater(seed)
		}
		if s.afterFaults = s.heal; all && mix(seed, 60)%2 == 0 {
			s.afterFaults = s.healQuorum
		}
	})
}

// simulateWith lets prepare adjust the plan of a seed, and set afterFaults.
func simulateWith(t *testing.T, seed uint64, trace io.Writer, prepare func(*sim)) (s *sim) {
	old := rand.Reader
	rand.Reader = &simReader{r: mrand.New(mrand.NewPCG(seed, 99))} // Raft draws its election timeouts from it
	defer func() {
		rand.Reader = old
		// A failed pebble.Open leaks a goroutine. An injected fsync error can cause such a failure,
		// so tolerate the leak in that case.
		if r := recover(); r != nil && (s == nil || s.faults["fsync error"] == 0 || !strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
			panic(r)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		s = &sim{t: t, seed: seed, rng: mrand.New(mrand.NewPCG(seed, 1)), begin: time.Now(), story: fnv.New64a(), trace: trace,
			wake: make(chan struct{}, 1), links: map[[2]uint64]*simLink{}, faults: map[string]int{}, work: map[string]int{}}
		s.oracle = newSimOracle(s)
		s.plan = drawPlan(s.rng)
		prepare(s)
		s.run()
		s.lasted = time.Since(s.begin)
		s.end()
	})
	return s
}

// run is the main loop.
func (s *sim) run() {
	s.setup()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for !s.ended {
		synctest.Wait()
		s.look()
		s.mu.Lock()
		if len(s.violations) > 0 {
			s.ended = true
		}
		now := time.Now()
		if len(s.events) == 0 || s.ended {
			s.mu.Unlock()
			return
		}
		if wait := s.events[0].at.Sub(now); wait > 0 {
			s.mu.Unlock()
			timer.Reset(wait)
			select { // other goroutines may schedule an earlier event in the meantime
			case <-timer.C:
			case <-s.wake:
			}
			continue
		}
		e := heap.Pop(&s.events).(*simEvent)
		s.mu.Unlock()
		s.count++
		e.run()
	}
}

// end kills all processes and waits for their goroutines.
func (s *sim) end() {
	s.ended = true
	for _, n := range s.nodes {
		if n.life != nil {
			s.kill(n.life)
		}
	}
	s.wg.Wait()
}

// violate records the violation of an invariant.
func (s *sim) violate(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violateLocked(format, args...)
}

func (s *sim) violateLocked(format string, args ...any) {
	v := fmt.Sprintf("at %v: ", time.Since(s.begin)) + fmt.Sprintf(format, args...)
	s.violations = append(s.violations, v)
	fmt.Printf("seed %d: VIOLATION %s\n", s.seed, v)
}

// note appends a line to the story. Only the main goroutine may call it. Changing the text of a
// note changes the story checksums.
func (s *sim) note(format string, args ...any) {
	fmt.Fprintf(s.story, "%d ", time.Since(s.begin))
	fmt.Fprintf(s.story, format, args...)
	if *simTwice {
		s.lines = append(s.lines, fmt.Sprintf("%v "+format, append([]any{time.Since(s.begin)}, args...)...))
	}
	if s.trace != nil {
		fmt.Fprintf(s.trace, "%12v ", time.Since(s.begin))
		fmt.Fprintf(s.trace, format+"\n", args...)
	}
}

func (s *sim) fault(kind, format string, args ...any) {
	s.mu.Lock()
	s.faults[kind]++
	s.mu.Unlock()
	s.note("FAULT "+kind+": "+format, args...)
}

func (s *sim) worked(kind string, n int) {
	s.mu.Lock()
	s.work[kind] += n
	s.mu.Unlock()
}

// after schedules run as an event after the simulated delay d.
func (s *sim) after(d time.Duration, run func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order++
	s.push(&simEvent{at: time.Now().Add(d), key: s.order, run: run})
}

// push adds an event to the queue. The caller holds s.mu.
func (s *sim) push(e *simEvent) {
	heap.Push(&s.events, e)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// between returns a random duration from least to most.
func (s *sim) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.rng.Int64N(int64(most-least)+1))
}

func (s *sim) chance(p float64) bool { return s.rng.Float64() < p }

type simEvent struct {
	at  time.Time
	key uint64 // orders events that have the same time
	run func()
}

type simQueue []*simEvent

func (q simQueue) Len() int      { return len(q) }
func (q simQueue) Swap(i, k int) { q[i], q[k] = q[k], q[i] }
func (q *simQueue) Push(x any)   { *q = append(*q, x.(*simEvent)) }
func (q simQueue) Less(i, k int) bool {
	if !q[i].at.Equal(q[k].at) {
		return q[i].at.Before(q[k].at)
	}
	return q[i].key < q[k].key
}

func (q *simQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return e
}

// simReader is a deterministic source of random bytes.
type simReader struct {
	mu sync.Mutex
	r  *mrand.Rand
}

func (r *simReader) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range b {
		b[i] = byte(r.r.Uint32())
	}
	return len(b), nil
}

// mix hashes its arguments into one number.
func mix(parts ...uint64) uint64 {
	x := uint64(0x9e3779b97f4a7c15)
	for _, p := range parts {
		x ^= p
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		x ^= x >> 31
	}
	return x
}

// TestSimulationRegressions reruns the seeds that once found a bug. A story changes with the code,
// so a seed may no longer exercise that bug. `make test-all` runs this test.
func TestSimulationRegressions(t *testing.T) {
	longtest.Skip(t)
	tuneRuntime(t)
	total := newSimTotal()
	for _, seed := range simRegressionSeeds {
		total.runAs(t, seed, false, false)
	}
	for _, seed := range simLaterRegressionSeeds {
		total.run(t, seed, false)
	}
	require.Empty(t, total.Violations)
}

// simRegressionSeeds found bugs without the features that simPlan.drawLater selects.
var simRegressionSeeds = []uint64{360, 539, 5077, 11308, 12133, 12262, 12469, 12987, 13309, 13520, 13655,
	22120, 38080, 70089, 71580, 201054}

// simLaterRegressionSeeds found bugs with the features that simPlan.drawLater selects, such as
// resizing, shared disks and bit rot.
var simLaterRegressionSeeds = []uint64{60, 800217, 800477, 800495, 810078, 820135, 840037, 700517, 902217,
	902716, 906437, 906568, 768, 1002918, 1002952, 1003055,
	4003038, 5000194, 37, 530, 7000346, 7001610, 8000316, 8001433, 80001428, 80001980, 70002874,
	91001524, 91004787, 92000115, 80021361, 479, 1870, 945, 7229, 5463}
