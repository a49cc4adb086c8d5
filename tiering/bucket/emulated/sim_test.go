package emulated_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// TestSimulationOfARegister lets processes append unique words to one object. The object must only
// ever grow, a write must be visible when it is acknowledged and never if it is refused, and a read
// must return a state that the object had during the read.
func TestSimulationOfARegister(t *testing.T) {
	longtest.Skip(t)
	counts := simulate(t, func(w *world) {
		r := &appenders{world: w}
		if w.rng.IntN(3) == 0 { // the object was copied from a store with conditional writes
			w.objects[registerKey], r.content = []byte("copied;"), "copied;"
		}
		w.interleave(600, 2+w.rng.IntN(3), r.append, r.check)
		for len(w.objects) != 4 { // the first attempt may only complete an interrupted write
			require.NoError(t, r.append())
			r.check()
			r.attempts++
			require.LessOrEqual(t, r.attempts, 2, "obsolete entries remain")
		}
	})
	require.Positive(t, counts["appended"])
}

const registerKey = "inventory/shop"

type appenders struct {
	*world
	content  string   // of the object, after the last change to the store
	refused  []string // words of the writes that failed their condition
	words    int
	attempts int
}

func (r *appenders) read() (string, bucket.ETag, error) {
	content, info, err := r.bucket().GetAll(r.t.Context(), registerKey, 2000)
	if errors.Is(err, bucket.ErrNotFound) {
		err = nil
	}
	return string(content), info.ETag, err
}

func (r *appenders) append() error {
	before := r.content
	old, tag, err := r.read()
	if errors.Is(err, bucket.ErrCorrupt) { // possible, but only if writes spoil several listings in a row
		r.counts["reads that failed as corrupt"]++
		return nil
	} else if err != nil {
		return err
	}
	if !strings.HasPrefix(old, before) || !strings.HasPrefix(r.content, old) {
		return fmt.Errorf("read %q while the object went from %q to %q", old, before, r.content)
	}
	r.words++
	word := fmt.Sprintf("<%d>", r.words)
	_, err = r.end.Put(r.t.Context(), registerKey, bucket.Bytes([]byte(old+word)), bucket.Condition{Same: tag})
	switch running := r.running; {
	case errors.Is(err, bucket.ErrChanged), errors.Is(err, bucket.ErrExists):
		r.counts["refused"]++
		r.refused = append(r.refused, word)
		return nil
	case err == nil:
		r.counts["appended"]++
		r.running = nil
		now, _, err := r.read()
		if r.running = running; err != nil || !strings.Contains(now, word) {
			return errors.Join(err, fmt.Errorf("%s was acknowledged, but the object is %q", word, now))
		}
	}
	return err
}

func (r *appenders) check() {
	now, _, err := r.read()
	if err != nil || !strings.HasPrefix(now, r.content) {
		r.t.Fatalf("the object went from %q to %q (%v)", r.content, now, err)
	}
	if i := slices.IndexFunc(r.refused, func(word string) bool { return strings.Contains(now, word) }); i >= 0 {
		r.t.Fatalf("%s was refused, but the object is %q", r.refused[i], now)
	}
	r.content = now
}

// TestSimulationOfTwoOwners lets two owners of one volume upload snapshots, while other processes
// pin and delete snapshots and collect garbage without a grace period. A committed snapshot must
// keep its catalog entry and its objects until it is deleted, and a pinned one cannot be deleted.
func TestSimulationOfTwoOwners(t *testing.T) {
	longtest.Skip(t)
	counts := simulate(t, func(w *world) {
		v := &owners{world: w, needs: map[pack.Number][]string{}, content: map[string]string{},
			doomed: map[pack.Number]bool{}, catalog: &pack.Catalogue{}}
		w.interleave(800, 2+w.rng.IntN(2), v.work, v.check)
		require.NoError(t, v.upload(), "the volume must remain usable")
		v.check()
	})
	require.Positive(t, counts["snapshots"])
}

const volume = pack.Volume("uid")

type owners struct {
	*world
	catalog   *pack.Catalogue // after the last change to the store
	needs     map[pack.Number][]string
	content   map[string]string // of each pack and manifest, as it was uploaded
	committed []pack.Number
	pinned    []pack.Number
	doomed    map[pack.Number]bool // a process has tried to delete the snapshot
	uploads   uint64
	tag       bucket.ETag // of catalog
	buffer    [4096]byte
}

func (v *owners) client() *catalogue.Client {
	return &catalogue.Client{Bucket: v.bucket(), Volume: volume, Now: func() time.Time { return v.now }}
}

func (v *owners) work() error {
	err := []func() error{v.upload, v.upload, v.upload, v.delete, v.delete, v.sweep, v.pin}[v.rng.IntN(7)]()
	// ErrCorrupt is possible for the same reason as in appenders.append.
	for _, expected := range []error{catalogue.ErrSuperseded, catalogue.ErrNoSnapshot, catalogue.ErrPinned,
		catalogue.ErrUnfinished, catalogue.ErrOutdated, bucket.ErrCorrupt} {
		if errors.Is(err, expected) {
			return nil
		}
	}
	return err
}

// upload uploads a snapshot as one of two owners, neither of which yields to the other.
func (v *owners) upload() error {
	ctx, cl := v.t.Context(), v.client()
	v.uploads++
	id := v.uploads
	b, err := cl.Begin(ctx, catalogue.Request{Owner: pack.Owner{Epoch: record.Epoch(1 + id%2)}, Names: 1,
		Admit: func(pack.Owner) error { return nil }})
	if err != nil {
		return err
	}
	if v.needs[b.Number] != nil {
		return fmt.Errorf("two uploads received the number %d", b.Number)
	}
	own := pack.ID{Upload: b.Number}
	m, needs := &pack.Manifest{Number: b.Number}, []string{volume.Manifest(b.Number)}
	add := func(id pack.ID) {
		m.Packs = append(m.Packs, pack.Info{ID: id, Size: pack.HeadSize, Head: make([]byte, pack.HeadSize)})
		needs = append(needs, volume.Pack(id))
	}
	for _, r := range b.Inherited {
		for id := range r.IDs() {
			if v.objects[volume.Pack(id)] != nil && v.rng.IntN(3) > 0 {
				add(id)
			}
		}
	}
	add(own)
	v.needs[b.Number] = needs
	for _, key := range []string{volume.Pack(own), volume.Manifest(b.Number)} {
		v.content[key] = fmt.Sprint(key, " of upload ", id)
		if _, err := cl.Bucket.PutNew(ctx, key, bucket.Bytes([]byte(v.content[key]))); err != nil {
			return err
		}
	}
	if _, err = cl.Commit(ctx, m, 1); err == nil {
		v.counts["snapshots"]++
		v.committed = append(v.committed, b.Number)
	}
	return err
}

func (v *owners) anySnapshot() pack.Number {
	if len(v.catalog.Snapshots) == 0 {
		return 1
	}
	return v.catalog.Snapshots[v.rng.IntN(len(v.catalog.Snapshots))].Number
}

func (v *owners) delete() error {
	n := v.anySnapshot()
	v.doomed[n] = true
	return v.client().Delete(v.t.Context(), n, false)
}

func (v *owners) pin() error {
	n := v.anySnapshot()
	err := v.client().PinForever(v.t.Context(), n, "cold", "copy")
	if err == nil {
		v.counts["pins"]++
		v.pinned = append(v.pinned, n)
	}
	return err
}

func (v *owners) sweep() error {
	s, err := v.client().Sweep(v.t.Context(), catalogue.SweepOptions{Now: true})
	v.counts["objects swept"] += s.Objects
	return err
}

func (v *owners) check() {
	n, info, err := v.end.Get(v.t.Context(), volume.Catalogue(), v.buffer[:], 0, "")
	if info.ETag != v.tag {
		require.NoError(v.t, err)
		v.tag = info.ETag
		v.catalog, err = pack.OpenCatalogue(volume.Catalogue(), v.buffer[:n], nil)
		require.NoError(v.t, err)
	}
	for _, n := range slices.Concat(v.committed, v.pinned) {
		if s := v.catalog.Find(n); (s == nil || s.Phase != pack.Stored) && (!v.doomed[n] || slices.Contains(v.pinned, n)) {
			v.t.Fatalf("snapshot %d is lost", n)
		}
	}
	for _, s := range v.catalog.Snapshots {
		for _, key := range v.needs[s.Number] {
			if s.Phase == pack.Stored && string(v.objects[key]) != v.content[key] {
				v.t.Fatalf("snapshot %d needs %s, which is %q", s.Number, key, v.objects[key])
			}
		}
	}
}
