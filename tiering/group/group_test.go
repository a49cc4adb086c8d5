package group_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

var seeds = flag.Int("seeds", 20, "number of random histories for TestFaults")

// world simulates three pods, a to c, with one volume each. Its sidecars upload a snapshot when
// they are queried for its status.
type world struct {
	t      *testing.T
	end    *faulty.Endpoint
	c      *inventory.Client
	public string
	file   []byte                  // content of the private recovery key file
	fails  func(step string) error // injects an error or a hang into a step

	mu       sync.Mutex
	steps    []string
	held     map[string]time.Time
	frozen   map[string]time.Time // keyed by pod and snapshot name
	moved    map[string]bool      // snapshots left on the pod's previous node, keyed like frozen
	warnings []error
}

func keyOf(id pack.Volume) []byte { return bytes.Repeat([]byte(id[:1]), seal.KeySize) }

func newWorld(t *testing.T) *world {
	public, file, err := recoverykey.Generate()
	require.NoError(t, err)
	w := &world{t: t, end: faulty.New(), public: public.String(), file: file, fails: func(string) error { return nil },
		held: map[string]time.Time{}, frozen: map[string]time.Time{}}
	w.c = &inventory.Client{Bucket: bucket.New(w.end, bucket.Config{}), Tenant: "shop",
		Key: func(_ context.Context, v inventory.Volume, _ [][]byte) ([]byte, error) { return keyOf(v.ID), nil }}
	return w
}

func (w *world) source(pod string) *catalogue.Client {
	keys, err := seal.New(keyOf(pack.Volume(pod)), "shop")
	require.NoError(w.t, err)
	return &catalogue.Client{Bucket: w.c.Bucket, Volume: pack.Volume(pod), Keys: keys}
}

func (w *world) snapshot(name, pods string) *group.Snapshot {
	s := &group.Snapshot{Name: name, Runtime: w, Inventory: w.c,
		Warn: func(err error) { w.warnings = append(w.warnings, err) }}
	s.Hooks.Before, s.Hooks.After = []v1alpha1.Hook{{Command: []string{"lock"}}}, []v1alpha1.Hook{{Command: []string{"unlock"}}}
	for pod := range strings.SplitSeq(pods, "") {
		v := inventory.Volume{Name: "data-" + pod, ID: pack.Volume(pod), KeyID: w.source(pod).Keys.ID()}
		s.Pods = append(s.Pods, group.Pod{Name: pod, Labels: map[string]string{"pod": pod}, Containers: []string{"app"},
			Volumes: []group.Volume{{Volume: v, InPod: "data", RecoveryKey: w.public}}})
	}
	return s
}

func (w *world) create(s *group.Snapshot) error {
	err := s.Take(w.t.Context())
	if err == nil {
		if err = s.Store(w.t.Context()); err != nil {
			s.Discard(w.t.Context())
		}
	}
	return err
}

var errHangs = errors.New("hangs")

func (w *world) step(ctx context.Context, what, pod string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	time.Sleep(time.Duration(pod[0]) * time.Millisecond)
	w.mu.Lock()
	w.steps = append(w.steps, what)
	err := w.fails(what + " " + pod)
	w.mu.Unlock()
	if errors.Is(err, errHangs) {
		<-ctx.Done()
	}
	return err
}

func (w *world) Exec(ctx context.Context, pod, _ string, command []string, output io.Writer) error {
	fmt.Fprintln(output, "output")
	return w.step(ctx, command[0], pod)
}

func (w *world) Undisturbed(ctx context.Context, pod string) error { return w.step(ctx, "look", pod) }

func (w *world) Call(ctx context.Context, pod string, r snapshotapi.Request) (snapshotapi.Reply, error) {
	what := cmp.Or(map[snapshotapi.Op]string{snapshotapi.Create: "freeze", snapshotapi.Status: "get"}[r.Op], r.Op.Verb())
	if err := w.step(ctx, what, pod); err != nil {
		return snapshotapi.Reply{}, err
	}
	name, response := r.Name, snapshotapi.Result{Hold: "h", Time: time.Now(), Phase: "stored"}
	w.mu.Lock()
	at := w.frozen[pod+name]
	switch what {
	case "hold":
		w.held[pod] = time.Now()
	case "freeze":
		w.frozen[pod+name] = time.Now()
		fallthrough
	case "release":
		if r.Hold == "h" {
			delete(w.held, pod)
		}
	case "cancel":
		delete(w.frozen, pod+name)
	}
	w.mu.Unlock()
	if what == "get" && w.moved[pod+name] {
		return snapshotapi.Reply{Code: http.StatusNotFound}, nil
	} else if what == "get" && !at.IsZero() {
		if err := w.upload(ctx, pod, name, at); err != nil {
			response.Phase, response.Error = "waiting", err.Error()
		}
	}
	return snapshotapi.NewReply(http.StatusOK, response), nil
}

func (w *world) upload(ctx context.Context, pod, name string, at time.Time) error {
	source := w.source(pod)
	b, err := source.Begin(ctx, catalogue.Request{Admit: func(pack.Owner) error { return nil }, Names: 1,
		SnapshotName: name, Time: at})
	if err == nil {
		_, err = source.Bucket.PutNew(ctx, source.Volume.Manifest(b.Number), bucket.Bytes(make([]byte, 1000)))
	}
	if err == nil {
		_, err = source.Commit(ctx, &pack.Manifest{Number: b.Number, Time: at}, 0)
	}
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.frozen, pod+name)
	}
	return err
}

// restorable returns the groups that can be found with only the bucket and the recovery key, and
// checks that each is complete.
func (w *world) restorable() (names []string) {
	c := *w.c
	c.Key = func(_ context.Context, v inventory.Volume, wrapped [][]byte) ([]byte, error) {
		return recoverykey.UnwrapAny(map[string][]byte{"key": w.file}, "shop", string(v.ID), wrapped)
	}
	inv, err := c.Read(w.t.Context())
	require.NoError(w.t, err)
	for _, g := range slices.DeleteFunc(inv.Groups, func(g inventory.Group) bool { return g.Deleting }) {
		names = append(names, g.Name)
		for _, m := range g.Members {
			source, n, err := c.FindGroup(w.t.Context(), m.Volume, g.Name)
			require.NoError(w.t, err)
			all, err := source.Catalogue(w.t.Context())
			require.NoError(w.t, err)
			entry, err := catalogue.Stored(all, n)
			require.NoError(w.t, err)
			require.True(w.t, entry.Name == g.Name && entry.Time.Equal(m.Time) && len(entry.Pins) == 1, entry)
		}
	}
	return names
}

func TestSteps(t *testing.T) {
	const all = "[lock get hold freeze unlock look get]"
	for _, c := range []struct{ fails, steps, outcome string }{
		{"nothing", all, "Application"},
		{"lock b", "[lock unlock]", `hook before (lock) in pod b: broken; output: "output"`},
		{"lock b hangs", "[lock unlock]", "timed out after 30s"},
		{"lock c interrupted", "[lock unlock]", "context canceled"},
		{"get b hangs", "[lock get unlock]", "the sidecar of pod b is not responding"},
		{"hold b", "[lock get hold release unlock]", "volume data-b"},
		{"freeze c", "[lock get hold freeze release unlock cancel]", "volume data-c"},
		{"unlock a", "[lock get hold freeze unlock get]", "Crash"},
		{"unlock a hangs", "[lock get hold freeze unlock get]", "Crash"},
		{"look c", all, "Crash"},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			w.fails = func(step string) error {
				if c.fails == step+" interrupted" {
					interrupt()
				}
				return map[string]error{step: errors.New("broken"), step + " hangs": errHangs}[c.fails]
			}
			s := w.snapshot("monday", "abc")
			if err := s.Take(ctx); err != nil {
				require.ErrorContains(t, err, c.outcome)
				require.Empty(t, w.end.Keys())
			} else {
				require.NoError(t, s.Store(ctx))
				require.Equal(t, c.outcome, s.Consistency, c.fails)
				require.Equal(t, c.outcome == "Crash", len(w.warnings) > 0)
				require.Equal(t, []string{"monday"}, w.restorable())
			}
			require.Equal(t, c.steps, fmt.Sprint(slices.Compact(w.steps)), c.fails)
			require.Empty(t, w.held)
			require.Empty(t, w.frozen)
		})
	}
}

// TestFaults injects faults into the bucket, the sidecars and the hooks. Every listed group must be
// complete, and the newest groups that were reported as stored must be listed.
func TestFaults(t *testing.T) {
	longtest.Skip(t)
	keep, err := schedule.Parse("@hourly", time.UTC, schedule.Keep{Last: 2})
	require.NoError(t, err)
	stored, failed := 0, 0
	for seed := range uint64(*seeds) {
		bubble.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Log("seed", seed)
				}
			}()
			w, random := newWorld(t), mathrand.New(mathrand.NewPCG(seed, 0))
			w.fails = func(step string) error {
				if strings.HasPrefix(step, "look") {
					return nil
				}
				return map[int]error{0: errors.New("broken"), 1: errHangs}[random.IntN(80)]
			}
			var made []string
			for i := range 5 {
				w.end.Fail(faulty.Faults{Seed: random.Uint64(), Passing: .1, Final: .02, Lost: .1, Late: .05})
				s := w.snapshot(fmt.Sprint("s", i), "abc")
				if s.Schedule = "hourly"; w.create(s) == nil {
					made = append(made, s.Name)
					_, _ = w.c.Prune(t.Context(), s.Schedule, keep, local("abc"))
				}
				w.end.Fail(faulty.Faults{})
				require.Subset(t, w.restorable(), made[max(0, len(made)-2):])
			}
			w.end.Settle()
			_, err := w.c.Prune(t.Context(), "hourly", keep, local("abc"))
			require.NoError(t, err)
			require.Equal(t, made[max(0, len(made)-2):], w.restorable())
			stored, failed = stored+len(made), failed+5-len(made)
		})
	}
	t.Logf("%d seeds: %d groups stored, %d failed", *seeds, stored, failed)
	require.Greater(t, stored, failed)
}

// TestPodHasMoved checks that a pod's previous node may still upload a snapshot, until the new node
// has stored a later one.
func TestPodHasMoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		w.moved = map[string]bool{"aleft": true, "alost": true}
		left := w.snapshot("left", "a")
		require.NoError(t, left.Take(ctx))
		unreachableUntil := time.Now().Add(time.Minute)
		w.fails = func(string) error {
			return map[bool]error{true: errors.New("no route")}[time.Now().Before(unreachableUntil)]
		}
		time.AfterFunc(4*time.Minute, func() { _ = w.upload(ctx, "a", "left", left.Time) })
		require.NoError(t, left.Store(ctx))
		require.Regexp(t, `^\[waiting: .*no route waiting: .*its pod no longer runs; that node has 5 min[^:]*\]$`,
			fmt.Sprint(w.warnings))

		lost := w.snapshot("lost", "ab")
		require.NoError(t, lost.Take(ctx))
		time.Sleep(time.Minute)
		require.NoError(t, w.create(w.snapshot("later", "a")))
		began := time.Now()
		require.ErrorContains(t, lost.Store(ctx), "a later snapshot is already stored")
		require.Less(t, time.Since(began), time.Second)
	})
}

// TestPruneKeepsLastGroupOfVolume checks that, after a scale-down, the last group that contains a
// volume is kept until the volume is deleted.
func TestPruneKeepsLastGroupOfVolume(t *testing.T) {
	keep, err := schedule.Parse("@hourly", time.UTC, schedule.Keep{Last: 1})
	require.NoError(t, err)
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i, pods := range []string{"abc", "abc", "ab", "a", "a"} {
			s := w.snapshot(fmt.Sprint("s", i), pods)
			s.Schedule = "hourly"
			require.NoError(t, w.create(s))
		}
		for _, c := range [][2]string{{"abc", "[s1 s2 s4]"}, {"ac", "[s1 s4]"}, {"a", "[s4]"}} {
			_, err := w.c.Prune(t.Context(), "hourly", keep, local(c[0]))
			require.NoError(t, err)
			require.Equal(t, c[1], fmt.Sprint(w.restorable()))
		}
	})
}

// local returns the volumes whose IDs are the given letters.
func local(ids string) inventory.Local {
	all := inventory.Local{}
	for _, id := range ids {
		all[pack.Volume(id)] = inventory.LocalVolume{}
	}
	return all
}

// TestPruneSparesOtherClusters runs a schedule of the same name in two clusters. The first has the volumes
// a and b. The second has c, and has promoted a standby of b.
func TestPruneSparesOtherClusters(t *testing.T) {
	keep, err := schedule.Parse("@hourly", time.UTC, schedule.Keep{Last: 2})
	require.NoError(t, err)
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i, pods := range []string{"a", "ab", "ab", "b", "c", "bc", "bc"} {
			s := w.snapshot(fmt.Sprint("s", i), pods)
			s.Schedule = "hourly"
			require.NoError(t, w.create(s))
		}
		deleted, err := w.c.Prune(t.Context(), "hourly", keep, inventory.Local{"b": {MultiSite: true}, "c": {}})
		require.NoError(t, err)
		require.Equal(t, []string{"s3", "s4"}, deleted)

		deleted, err = w.c.Prune(t.Context(), "hourly", keep, inventory.Local{"a": {}, "b": {MultiSite: true}})
		require.NoError(t, err)
		require.Equal(t, []string{"s0"}, deleted)
	})
}

func TestNames(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		require.NoError(t, w.create(w.snapshot("monday", "ab")))
		require.ErrorIs(t, w.create(w.snapshot("monday", "a")), inventory.ErrExists)

		// During a bucket outage, the name conflict is detected only after the snapshot was taken.
		w.end.Fail(faulty.Faults{Passing: 1})
		time.AfterFunc(time.Hour, func() { w.end.Fail(faulty.Faults{}) })
		require.ErrorIs(t, w.create(w.snapshot("monday", "ab")), inventory.ErrExists)
		require.Equal(t, []string{"monday"}, w.restorable())

		again := w.snapshot("tuesday", "c")
		again.Pods[0].Volumes[0].Name = "data-a"
		require.NoError(t, w.create(again))
		for from, want := range map[string]string{
			"data-a@monday": "is a@1", "data-a@tuesday": "is c@1", "a@1": "is a@1", "data-b@1": "is b@1",
			"data-a@1": "2 volumes were named data-a", "data-b@2": "groups are @tuesday, @monday",
			"data-b@tuesday": "contains data-a, but no volume data-b",
		} {
			name, which, _ := strings.Cut(from, "@")
			source, n, err := w.c.Find(ctx, name, which)
			if err == nil {
				err = fmt.Errorf("is %s@%d", source.Volume, n)
			}
			require.ErrorContains(t, err, want)
		}
		_, _, err := (&inventory.Client{Bucket: w.c.Bucket, Tenant: "bank"}).Find(ctx, "data-a", "monday")
		require.ErrorContains(t, err, "only be restored in its own namespace")
		_, err = w.c.Namesakes(ctx, "monday")
		require.ErrorContains(t, err, "specify @monday")

		keyless := *w.c
		keyless.Key = func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return nil, errors.New("no key") }
		require.ErrorContains(t, keyless.Delete(ctx, "monday"), "no key")
		require.Equal(t, []string{"monday", "tuesday"}, w.restorable())

		require.ErrorContains(t, w.source("a").Delete(ctx, 1, false), "group delete monday")
		release, err := w.source("b").Hold(ctx, 1, "copy")
		require.NoError(t, err)
		require.ErrorIs(t, w.c.Delete(ctx, "monday"), catalogue.ErrPinned)
		release()
		require.Equal(t, []string{"tuesday"}, w.restorable())
		require.NoError(t, w.c.Delete(ctx, "monday"))
		require.ErrorIs(t, w.c.Delete(ctx, "monday"), catalogue.ErrNoSnapshot)
	})
}

func TestSelect(t *testing.T) {
	pods := newWorld(t).snapshot("", "abc").Pods
	for text, want := range map[string]string{
		`{"selector": {}}`: "[a b c]", `{"volumes": ["data"]}`: "[a b c]", `{"volumes": ["data-c", "data-a"]}`: "[a c]",
		`{"selector": {"matchLabels": {"pod": "b"}}}`:                        "[b]",
		`{"selector": {"matchLabels": {"pod": "x"}}}`:                        `matches the selector "pod=x"`,
		`{"selector": {"matchLabels": {"pod": "b"}}, "volumes": ["data-a"]}`: "no selected pod has a volume data-a",
		`{"selector": {}, "hooks": {"after": [{"container": "remora"}]}}`:    "the hook's container remora",
	} {
		var s v1alpha1.SnapshotSpec
		require.NoError(t, json.Unmarshal([]byte(text), &s))
		chosen, err := group.Select(s, pods)
		var names []string
		for _, p := range chosen {
			names = append(names, p.Name)
		}
		require.Contains(t, fmt.Sprint(names, err), want)
	}
}

func TestDiscardIsRetriedOnlyIfPinsMayRemain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		uploading, stored := w.snapshot("uploading", "a"), w.snapshot("stored", "b")
		require.NoError(t, errors.Join(uploading.Take(ctx), stored.Take(ctx), stored.Store(ctx)))
		w.fails = func(step string) error {
			if step == "cancel b" {
				return snapshotapi.ErrNotFound
			}
			return nil
		}
		w.end.Fail(faulty.Faults{Passing: 1})
		require.NoError(t, uploading.TryDiscard(ctx))
		require.Error(t, stored.TryDiscard(ctx))

		w.end.Fail(faulty.Faults{})
		stored.Pods[0].Volumes[0].KeyID = "" // the volume has been deleted meanwhile
		require.NoError(t, stored.TryDiscard(ctx))
		left, err := w.source("b").Catalogue(ctx)
		require.NoError(t, err)
		require.Empty(t, left.Snapshots)
	})
}
