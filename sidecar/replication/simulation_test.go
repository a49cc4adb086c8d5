package replication

import (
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
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var (
	simSeeds   = flag.Int("sim", 5, "number of replica groups to simulate")
	simFirst   = flag.Uint64("sim-from", 1, "the first seed")
	simSeed    = flag.Uint64("sim-seed", 0, "simulate only this seed, and print its story (the event trace)")
	simStop    = flag.Bool("sim-stop", false, "end at the first violation")
	simSkip    = flag.Uint64("sim-skip", 0, "skip this seed, for example because of a known violation")
	simDisks   = flag.Int("sim-disks", 0, "additional disk faults: 1 for bit rot, 2 for bit rot and full disks")
	simTwice   = flag.Bool("sim-twice", false, "run every seed twice and compare the stories, which cover every event and message")
	simStories = flag.Bool("sim-stories", false, "print the checksum of every story; a pure refactoring must not change any")
)

// TestSimulation runs groups of replicas in one process, each from a seed: nodes with disks that forget what was not synced, a network
// that loses, delays, repeats and reorders, clocks that jump, owners that come, go and come back (docs/testing.md). It is the real code
// from the owner's Append down to the calls of the disk; only time, randomness, network and disk are simulated.
func TestSimulation(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // who is woken first runs first
	start, total := time.Now(), &simTotal{faults: map[string]int{}, work: map[string]int{}}
	if *simSeed != 0 {
		total.run(t, *simSeed, true)
	} else {
		for seed := *simFirst; seed < *simFirst+uint64(*simSeeds); seed++ {
			if seed == *simSkip {
				continue
			}
			total.run(t, seed, false)
			if *simStop && len(total.violations) > 0 {
				break
			}
			if total.seeds%250 == 0 {
				total.print(start)
			}
		}
	}
	total.print(start)
	require.Empty(t, total.violations)
}

// simTotal is the sum of many simulations.
type simTotal struct {
	seeds        int
	simulated    time.Duration
	events       int
	faults, work map[string]int
	violations   []string
}

func (total *simTotal) run(t *testing.T, seed uint64, trace bool) {
	total.runAs(t, seed, trace, true)
}

func (total *simTotal) runAs(t *testing.T, seed uint64, trace, all bool) {
	var out io.Writer
	if trace {
		out = os.Stdout
	}
	s := simulate(t, seed, out, all)
	s.checkImages()
	if *simTwice {
		again := simulate(t, seed, out, all)
		require.Equal(t, s.story.Sum64(), again.story.Sum64(), "seed %d is not deterministic: %s", seed, firstDifference(s.lines, again.lines))
	}
	total.seeds++
	total.simulated += s.lasted
	total.events += s.count
	for k, n := range s.faults {
		total.faults[k] += n
	}
	for k, n := range s.work {
		total.work[k] += n
	}
	for _, v := range s.violations {
		total.violations = append(total.violations, fmt.Sprintf("seed %d: %s", seed, v))
	}
	if len(s.violations) > 0 || trace || *simStories {
		fmt.Printf("seed %d: %d violations, story %016x, faults %s\n", seed, len(s.violations), s.story.Sum64(), countsOf(s.faults))
	}
}

// firstDifference is where two stories part.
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
	fmt.Printf("seeds %d from %d: %.0f simulated s in %.1f s (x%.0f, %.1f seeds/s), %d events\n  faults: %s\n  work: %s\nviolations: %d\n", total.seeds, *simFirst,
		total.simulated.Seconds(), real.Seconds(), total.simulated.Seconds()/real.Seconds(), float64(total.seeds)/real.Seconds(), total.events,
		countsOf(total.faults), countsOf(total.work), len(total.violations))
}

func countsOf(m map[string]int) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s %d, ", k, m[k])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// sim is one simulated group.
//
// One goroutine, the main one, takes events in the order of time and runs them: the arrival of a message, a tick, a commit, a batch to apply,
// a write of the owner, a fault. What may wait (an fsync of the owner, a commit on a slow disk) runs in a goroutine of its own, in a
// testing/synctest bubble: after each event the main one waits until all others wait, and only then goes on, so there is one order.
type sim struct {
	t     *testing.T
	seed  uint64
	rng   *mrand.Rand // of the main goroutine
	plan  simPlan
	begin time.Time
	nodes []*simNode
	story hash.Hash64
	trace io.Writer
	lines []string // of the story, if it is to be compared
	count int

	images []simImage // of the main goroutine

	mu         sync.Mutex // below every lock of the product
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
	owner   *simOwner // the newest
	epoch   uint64
	ready   bool // an owner has opened the volume
	stale   []*simOwner
	object  simObject

	incarnations uint32
}

// simulate runs a seed. all: with what came later than the seeds of simMended; without, their stories stay what they were.
func simulate(t *testing.T, seed uint64, trace io.Writer, all bool) (s *sim) {
	old := rand.Reader
	rand.Reader = &simReader{r: mrand.New(mrand.NewPCG(seed, 99))} // Raft draws its election timeouts from it
	defer func() {
		rand.Reader = old
		// An Open of Pebble that fails leaves a goroutine behind; here a disk that has failed a sync fails it.
		if r := recover(); r != nil && (s == nil || s.faults["fsync error"] == 0 || !strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
			panic(r)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		s = &sim{t: t, seed: seed, rng: mrand.New(mrand.NewPCG(seed, 1)), begin: time.Now(), story: fnv.New64a(), trace: trace,
			wake: make(chan struct{}, 1), links: map[[2]uint64]*simLink{}, faults: map[string]int{}, work: map[string]int{}}
		s.oracle = newSimOracle(s)
		s.plan = drawPlan(s.rng)
		s.plan.replaceNode = mix(seed, 5)%3 == 0
		s.plan.logBytes = []int64{0, 4 << 10, 64 << 10}[mix(seed, 6)%3] // a small log: who was away is caught up by a copy of the state
		if s.plan.disks = *simDisks; all {
			s.plan.drawLater(seed)
		}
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
			select { // what runs meanwhile may cause an earlier event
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

// end stops everything.
func (s *sim) end() {
	s.ended = true
	for _, n := range s.nodes {
		if n.life != nil {
			s.kill(n.life)
		}
	}
	s.wg.Wait()
}

// violate notes that something that must hold does not.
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

// note adds to the story. Only the main goroutine tells it.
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

// after runs something after a while.
func (s *sim) after(d time.Duration, run func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order++
	s.push(&simEvent{at: time.Now().Add(d), key: s.order, run: run})
}

// push adds an event. s.mu is held.
func (s *sim) push(e *simEvent) {
	heap.Push(&s.events, e)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// between draws a duration.
func (s *sim) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.rng.Int64N(int64(most-least)+1))
}

func (s *sim) chance(p float64) bool { return s.rng.Float64() < p }

type simEvent struct {
	at  time.Time
	key uint64 // of those at one time, the order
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

// simReader is a source of randomness from a seed.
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

// mix is a number that depends on all of its arguments.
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

// TestSimulationAgain runs groups that were not well once: each for a reason that was mended. A story changes with the code, so that a seed may
// prove nothing any more. `make test-all` runs them.
func TestSimulationRegressions(t *testing.T) {
	longtest.Skip(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	total := &simTotal{faults: map[string]int{}, work: map[string]int{}}
	for _, seed := range simRegressionSeeds {
		total.runAs(t, seed, false, false)
	}
	for _, seed := range simLaterRegressionSeeds {
		total.run(t, seed, false)
	}
	require.Empty(t, total.violations)
}

// simMended are seeds that have found a bug.
var simRegressionSeeds = []uint64{360, 539, 5077, 11308, 12133, 12262, 12469, 12987, 13309, 13520, 13655, 22120, 38080, 70089, 71580, 201054}

// simMendedLater are seeds that found something since groups grow and shrink in the simulation, with a disk that is shared and bits that turn over.
var simLaterRegressionSeeds = []uint64{60, 800217, 800477, 800495, 810078, 820135, 840037, 700517, 902217, 902716, 906437, 906568, 768, 1002918, 1002952, 1003055,
	4003038, 5000194, 37, 530, 7000346, 7001610, 8000316, 8001433, 80001428, 80001980, 70002874,
	91001524, 91004787, 92000115, 80021361}
