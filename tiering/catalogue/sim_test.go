package catalogue_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	mrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

var (
	seeds = flag.Uint64("seeds", 10, "number of simulations to run")
	seed  = flag.Uint64("seed", 1, "seed of the first simulation")
)

const (
	volume = pack.Volume("uid")
	skew   = 20 * time.Minute // maximum clock skew of a process
)

var errDead = errors.New("the process is dead")

// TestSimulation interleaves uploads, restores, deletes and sweeps request by request on a faulty
// bucket. Each process may crash, or pause for days, before any request. After every request it
// checks that:
//
//   - every stored snapshot in the catalog has its manifest and its packs;
//   - a stored snapshot exists until it is deleted or enough newer snapshots exist;
//   - a pinned snapshot exists.
//
// At the end, the bucket must contain exactly the objects that its snapshots reference. The packs
// in this test have dummy content; package restore has the tests with real stores.
func TestSimulation(t *testing.T) {
	counts := map[string]int{}
	for n := *seed; n < *seed+longtest.Seeds(*seeds); n++ {
		faketime.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("to reproduce: -seed %d -seeds 1", n)
				}
			}()
			w := &world{t: t, rng: mrand.New(mrand.NewPCG(n, 16)), bucket: faulty.New(), now: time.Now(),
				counts: counts, needs: map[pack.Number][]string{}, deleteRequested: map[pack.Number]bool{},
				pins: map[string]pinned{}, catalogue: &pack.Catalogue{}}
			w.run()
		})
	}
	t.Log(longtest.Seeds(*seeds), "seeds:", counts)
}

// world is a bucket, the processes that use it, and the guarantees that they were given.
type world struct {
	t         *testing.T
	rng       *mrand.Rand
	bucket    *faulty.Endpoint
	now       time.Time
	processes []*process
	counts    map[string]int
	keep      int

	needs           map[pack.Number][]string // objects of each snapshot
	deleteRequested map[pack.Number]bool     // snapshots that a process has tried to delete
	pins            map[string]pinned
	catalogue       *pack.Catalogue // catalog after the last request
	sealed          string          // stored bytes of that catalog
	everStored      []pack.Number   // every snapshot that was ever listed as stored
}

type pinned struct {
	number pack.Number
	until  time.Time
}

// process is an endpoint that yields to the scheduler before each request.
type process struct {
	bucket.Endpoint
	uploads bool
	yield   func(struct{}) bool
	step    func() (struct{}, bool)
	kill    func()
}

func (p *process) Put(ctx context.Context, k string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if !p.yield(struct{}{}) {
		return "", errDead
	}
	return p.Endpoint.Put(ctx, k, b, c)
}

func (p *process) Get(ctx context.Context, k string, b []byte, o int64, e bucket.ETag) (int, bucket.Info, error) {
	if !p.yield(struct{}{}) {
		return 0, bucket.Info{}, errDead
	}
	return p.Endpoint.Get(ctx, k, b, o, e)
}

func (p *process) Head(ctx context.Context, k string) (bucket.Info, error) {
	if !p.yield(struct{}{}) {
		return bucket.Info{}, errDead
	}
	return p.Endpoint.Head(ctx, k)
}

func (p *process) Delete(ctx context.Context, k string) error {
	if !p.yield(struct{}{}) {
		return errDead
	}
	return p.Endpoint.Delete(ctx, k)
}

func (w *world) client(end bucket.Endpoint) *catalogue.Client {
	off := time.Duration(w.rng.IntN(3)-1) * skew
	return &catalogue.Client{Bucket: bucket.New(end, bucket.Config{Patience: time.Hour}), Volume: volume,
		Now: func() time.Time { return w.now.Add(off) }}
}

func (w *world) run() {
	defer w.killAll()
	w.keep = 1 + w.rng.IntN(4)
	if w.rng.IntN(3) > 0 {
		w.bucket.Fail(faulty.Faults{Seed: w.rng.Uint64(), Passing: .05, Final: .005, Lost: .1, Late: .05, Content: .1})
	}
	// With long delays, uploads and PUTs may be days late. That may leak objects but must do no
	// other harm.
	longDelays := w.rng.IntN(4) == 0
	for range 400 {
		if len(w.processes) == 0 || len(w.processes) < 4 && w.rng.IntN(8) == 0 {
			w.start()
		}
		i := w.rng.IntN(len(w.processes))
		switch w.now = w.now.Add(time.Second); w.rng.IntN(150) {
		case 0, 1:
			w.processes[i].kill()
		case 2:
			w.nextDay(longDelays)
		}
		if _, lives := w.processes[i].step(); !lives {
			w.processes = slices.Delete(w.processes, i, i+1)
		}
		w.check()
	}
	w.killAll()
	w.bucket.Fail(faulty.Faults{})
	w.bucket.Settle()
	w.finish(longDelays)
}

func (w *world) killAll() {
	for _, p := range w.processes {
		p.kill()
	}
}

func (w *world) nextDay(longDelays bool) {
	for _, p := range w.processes {
		if p.uploads && !longDelays {
			p.kill()
		}
	}
	if !longDelays {
		w.bucket.Settle()
		w.check()
	}
	w.now = w.now.Add(catalogue.Grace + 3*skew)
}

func (w *world) start() {
	works := map[string]func(*catalogue.Client) error{
		"upload": w.upload, "restore": w.restore, "delete": w.delete, "prune": w.prune, "sweep": w.sweep}
	name := []string{"upload", "restore", "restore", "delete", "prune", "sweep", "sweep"}[w.rng.IntN(7)]
	if !slices.ContainsFunc(w.processes, func(p *process) bool { return p.uploads }) {
		name = "upload"
	}
	p := &process{Endpoint: w.bucket, uploads: name == "upload"}
	p.step, p.kill = iter.Pull(func(yield func(struct{}) bool) {
		p.yield = yield
		err := works[name](w.client(p))
		switch is := func(kind error) bool { return errors.Is(err, kind) }; {
		case err == nil:
			w.counts[name]++
		case is(errDead):
			w.counts["died"]++
		case is(catalogue.ErrPinned):
			w.counts["pinned"]++
		case is(catalogue.ErrSuperseded):
			w.counts["superseded"]++
		case !slices.ContainsFunc([]error{catalogue.ErrNoSnapshot, catalogue.ErrUnfinished, bucket.ErrDenied,
			bucket.ErrNoRoom, bucket.ErrNotFound}, is):
			w.t.Errorf("%s: %v", name, err)
		}
	})
	w.processes = append(w.processes, p)
}

func admitAll(pack.Owner) error { return nil }

// upload simulates an upload that keeps most inherited packs and adds a few new ones.
func (w *world) upload(cl *catalogue.Client) error {
	ctx := w.t.Context()
	b, err := cl.Begin(ctx, catalogue.Request{Admit: admitAll, Names: 2, Full: w.rng.IntN(10) == 0})
	if err != nil {
		return err
	}
	m, key := &pack.Manifest{Number: b.Number}, volume.Manifest(b.Number)
	w.needs[b.Number] = []string{key}
	add := func(id pack.ID) {
		m.Packs = append(m.Packs, pack.Info{ID: id, Size: pack.HeadSize, Head: make([]byte, pack.HeadSize)})
		w.needs[b.Number] = append(w.needs[b.Number], volume.Pack(id))
	}
	for _, r := range b.Inherited {
		for id := range r.IDs() {
			if w.bucket.Object(volume.Pack(id)) != nil && w.rng.IntN(4) > 0 {
				add(id)
			}
		}
	}
	own := pack.Range{Upload: b.Number, End: w.rng.Uint32N(4)}
	for id := range own.IDs() {
		if id.N == 2 {
			if err := cl.Reserve(ctx, b.Number, 4); err != nil {
				return err
			}
		}
		if _, err := cl.Bucket.PutNew(ctx, volume.Pack(id), bucket.Bytes([]byte(id.String()))); err != nil {
			return misread(err)
		}
		add(id)
	}
	if _, err := cl.Bucket.PutNew(ctx, key, bucket.Bytes([]byte(key))); err != nil {
		return misread(err)
	}
	if _, err = cl.Commit(ctx, m, own.End); err == nil {
		w.check()
		require.Contains(w.t, w.everStored, b.Number, "Commit reported success, but the snapshot was never stored")
	}
	return err
}

// misread maps ErrExists to a tolerated error. If a HEAD returns no checksum and the following GET
// is corrupted, a retried PUT does not recognize its own object.
func misread(err error) error {
	if errors.Is(err, bucket.ErrExists) {
		return bucket.ErrNotFound
	}
	return err
}

func (w *world) any() pack.Number {
	if len(w.catalogue.Snapshots) == 0 {
		return 1
	}
	return w.catalogue.Snapshots[w.rng.IntN(len(w.catalogue.Snapshots))].Number
}

func (w *world) restore(cl *catalogue.Client) error {
	n, id, began := w.any(), fmt.Sprint(w.rng.Uint64()), w.now
	if err := cl.Pin(w.t.Context(), n, id, "copy"); err != nil {
		return err
	}
	w.pins[id] = pinned{n, began.Add(catalogue.Lease - 2*skew)}
	for _, key := range w.needs[n] {
		if _, err := cl.Bucket.Head(w.t.Context(), key); err != nil {
			return err
		}
	}
	delete(w.pins, id)
	return cl.Unpin(w.t.Context(), n, id)
}

func (w *world) delete(cl *catalogue.Client) error {
	n := w.any()
	w.deleteRequested[n] = true
	err := cl.Delete(w.t.Context(), n, w.rng.IntN(4) == 0)
	if err == nil {
		w.check()
		require.Nil(w.t, w.catalogue.Find(n), "Delete reported success, but the snapshot is still listed")
	}
	return err
}

func (w *world) prune(cl *catalogue.Client) error {
	_, err := cl.Prune(w.t.Context(), w.keep)
	return err
}

func (w *world) sweep(cl *catalogue.Client) error {
	s, err := cl.Sweep(w.t.Context(), catalogue.SweepOptions{Now: w.rng.IntN(3) > 0})
	w.counts["objects swept"] += s.Objects
	return err
}

func stored(c *pack.Catalogue) (numbers []pack.Number) {
	for _, s := range c.Snapshots {
		if s.Phase == pack.Stored {
			numbers = append(numbers, s.Number)
		}
	}
	return numbers
}

func (w *world) check() {
	if b := w.bucket.Object(volume.Catalogue()); string(b) != w.sealed {
		c, err := pack.OpenCatalogue(volume.Catalogue(), slices.Clone(b), nil)
		require.NoError(w.t, err)
		for _, n := range stored(w.catalogue) {
			newer := slices.DeleteFunc(stored(c), func(m pack.Number) bool { return m < n })
			require.True(w.t, c.Find(n) != nil || w.deleteRequested[n] || len(newer) >= w.keep, "snapshot %d is lost", n)
		}
		w.catalogue, w.sealed, w.everStored = c, string(b), append(w.everStored, stored(c)...)
	}
	for _, n := range stored(w.catalogue) {
		for _, key := range w.needs[n] {
			if w.bucket.Object(key) == nil {
				w.t.Fatalf("snapshot %d is missing object %s", n, key)
			}
		}
	}
	for _, p := range w.pins {
		if w.now.Before(p.until) && w.catalogue.Find(p.number) == nil {
			w.t.Fatalf("snapshot %d was deleted while pinned", p.number)
		}
	}
}

func (w *world) finish(longDelays bool) {
	w.check()
	cl := w.client(w.bucket)
	require.NoError(w.t, w.upload(cl))
	for range 2 {
		w.nextDay(false)
		_, err := cl.Sweep(w.t.Context(), catalogue.SweepOptions{})
		require.NoError(w.t, err)
	}
	w.check()
	require.Empty(w.t, w.catalogue.Garbage)
	needed := []string{volume.Catalogue()}
	for _, n := range stored(w.catalogue) {
		needed = append(needed, w.needs[n]...)
	}
	if slices.Sort(needed); !longDelays {
		require.Equal(w.t, slices.Compact(needed), w.bucket.Keys(), "unreferenced objects remain in the bucket")
	}
}
