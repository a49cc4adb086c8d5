package emulated_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
)

var (
	seeds = flag.Uint64("seeds", 50, "number of simulations to run")
	seed  = flag.Uint64("seed", 1, "seed of the first simulation")
)

var errDead = errors.New("the process is dead")

// world is a store without conditions, and processes that are interleaved request by request. The
// store gives only the guarantees that the package requires.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	counts  map[string]int
	now     time.Time
	objects map[string][]byte
	late    []lateRequest
	faults  float64 // probability that a write fails

	processes []*process
	running   *process // nil while the test itself makes requests
	end       *emulated.Endpoint
}

type lateRequest struct {
	due   time.Time
	apply func()
}

type process struct {
	yield       func(struct{}) bool
	step        func() (struct{}, bool)
	kill        func()
	pausedUntil time.Time
}

// simulate calls run for each seed.
func simulate(t *testing.T, run func(*world)) (counts map[string]int) {
	counts = map[string]int{}
	n := *seed
	defer func() {
		if t.Failed() {
			t.Logf("to reproduce: -seed %d -seeds 1", n)
		}
	}()
	for ; n < *seed+*seeds; n++ {
		cryptotest.SetGlobalRandom(t, n) // ballots and salts
		w := &world{t: t, rng: rand.New(rand.NewPCG(n, 47)), counts: counts, now: time.Unix(1<<30, 0),
			objects: map[string][]byte{}}
		w.end = emulated.New(w)
		require.NoError(t, w.bucket().Check(t.Context()))
		require.True(t, w.end.Emulates())
		if run(w); t.Failed() {
			t.FailNow()
		}
	}
	t.Log(*seeds, "seeds:", counts)
	return counts
}

// bucket does not retry, because its backoff would use the real clock.
func (w *world) bucket() *bucket.Bucket {
	return bucket.New(w.end, bucket.Config{Patience: time.Nanosecond})
}

// interleave keeps up to limit processes running for a number of requests, each of which takes
// 10 s. Any process may crash or pause for an hour before any request. check is called after every
// change to the store, and its own requests are not interleaved.
func (w *world) interleave(requests, limit int, work func() error, check func()) {
	defer func() {
		for _, p := range w.processes {
			w.running = p
			p.kill()
		}
		w.running, w.processes, w.faults = nil, nil, 0
	}()
	w.faults = []float64{0, .02, .1}[w.rng.IntN(3)]
	burst := []int{1, 4, 12, 40}[w.rng.IntN(4)] // mean number of consecutive requests of a process
	var p *process
	for range requests {
		w.now = w.now.Add(10 * time.Second)
		w.deliver(check)
		if p == nil || w.rng.IntN(burst) == 0 {
			p = w.pick(limit, work)
		}
		writes := w.counts["writes"]
		switch w.running = p; w.rng.IntN(200) {
		case 0:
			w.counts["crashes"]++
			p.kill()
		case 1:
			p.pausedUntil = w.now.Add(time.Hour)
		}
		if _, alive := p.step(); !alive {
			w.processes = slices.DeleteFunc(w.processes, func(other *process) bool { return other == p })
			p = nil
		} else if p.pausedUntil.After(w.now) {
			p = nil
		}
		if w.running = nil; w.counts["writes"] != writes {
			check()
		}
	}
	w.now = w.now.Add(2 * time.Hour)
	w.deliver(check)
}

// pick returns a process that is not paused, and may start one for that.
func (w *world) pick(limit int, work func() error) *process {
	ready := slices.DeleteFunc(slices.Clone(w.processes), func(p *process) bool { return p.pausedUntil.After(w.now) })
	if i := w.rng.IntN(limit); i < len(ready) {
		return ready[i]
	}
	p := &process{}
	p.step, p.kill = iter.Pull(func(yield func(struct{}) bool) {
		p.yield = yield
		if err := work(); err != nil && !errors.Is(err, errDead) && !errors.Is(err, bucket.ErrUnavailable) {
			w.t.Errorf("unexpected error: %v", err)
		}
	})
	w.processes = append(w.processes, p)
	return p
}

// deliver executes the late requests that are due.
func (w *world) deliver(check func()) {
	w.late = slices.DeleteFunc(w.late, func(l lateRequest) bool {
		if l.due.After(w.now) {
			return false
		}
		l.apply()
		check()
		return true
	})
}

// wait lets other processes run.
func (w *world) wait() error {
	if p := w.running; p != nil && !p.yield(struct{}{}) {
		return errDead
	}
	return nil
}

// write executes a PUT or DELETE. A request that fails may have been executed, or is executed up to
// an hour later.
func (w *world) write(apply func()) error {
	if err := w.wait(); err != nil {
		return err
	}
	w.counts["writes"]++
	if w.running == nil || w.rng.Float64() >= w.faults {
		apply()
		return nil
	}
	switch w.rng.IntN(4) {
	case 0:
		apply()
	case 1:
		w.late = append(w.late, lateRequest{w.now.Add(time.Duration(w.rng.IntN(600)) * time.Second), apply})
	case 2:
		w.counts["requests an hour late"]++
		w.late = append(w.late, lateRequest{w.now.Add(time.Hour), apply})
	}
	return bucket.ErrUnavailable
}

func describe(content []byte) bucket.Info {
	return bucket.Info{Size: int64(len(content)), ETag: bucket.ETag(fmt.Sprint(bucket.Sum(content)))}
}

func (w *world) Put(_ context.Context, key string, body bucket.Body, _ bucket.Condition) (bucket.ETag, error) {
	content := make([]byte, body.Size)
	_, _ = body.Content.ReadAt(content, 0) // every body is in memory
	return describe(content).ETag, w.write(func() { w.objects[key] = content })
}

func (w *world) Delete(_ context.Context, key string) error {
	return w.write(func() { delete(w.objects, key) })
}

func (w *world) Get(ctx context.Context, key string, p []byte, offset int64, _ bucket.ETag) (int, bucket.Info, error) {
	info, err := w.Head(ctx, key)
	if err != nil {
		return 0, info, err
	}
	return copy(p, w.objects[key][min(offset, info.Size):]), info, nil
}

func (w *world) Head(_ context.Context, key string) (bucket.Info, error) {
	if err := w.wait(); err != nil {
		return bucket.Info{}, err
	}
	content, ok := w.objects[key]
	if !ok {
		return bucket.Info{}, bucket.ErrNotFound
	}
	return describe(content), nil
}

// List takes time. It omits most objects that are created or deleted meanwhile.
func (w *world) List(_ context.Context, prefix, _ string) (objects []bucket.Object, _ string, _ error) {
	if w.running == nil { // nothing can change meanwhile
		for key, content := range w.objects {
			if strings.HasPrefix(key, prefix+"/") {
				objects = append(objects, bucket.Object{Key: key, Size: int64(len(content))})
			}
		}
		slices.SortFunc(objects, func(a, b bucket.Object) int { return strings.Compare(a.Key, b.Key) })
		return objects, "", nil
	}
	var views [2]map[string]int64
	for i := range views {
		if err := w.wait(); err != nil {
			return nil, "", err
		}
		views[i] = map[string]int64{}
		for key, content := range w.objects {
			if strings.HasPrefix(key, prefix+"/") {
				views[i][key] = int64(len(content))
			}
		}
	}
	all := maps.Clone(views[0])
	maps.Copy(all, views[1])
	for _, key := range slices.Sorted(maps.Keys(all)) {
		_, before := views[0][key]
		if _, after := views[1][key]; before && after || w.rng.IntN(4) == 0 {
			objects = append(objects, bucket.Object{Key: key, Size: all[key]})
		}
	}
	return objects, "", nil
}
