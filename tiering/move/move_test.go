package move_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/move"
	"github.com/remora-storage/remora/tiering/pack"
)

// store is one tenant's part of a bucket.
type store struct {
	*faulty.Endpoint
	t        *testing.T
	url      string
	in       *inventory.Client
	requests atomic.Int64
	// beforePut may fail a write, or change its content.
	beforePut func(key string, body *bucket.Body) error
}

func newStore(t *testing.T, url string) *store {
	s := &store{Endpoint: faulty.New(), t: t, url: url}
	s.in = &inventory.Client{Tenant: "shop", Bucket: bucket.New(s, bucket.Config{})}
	return s
}

func (s *store) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if s.requests.Add(1); s.beforePut != nil {
		if err := s.beforePut(key, &body); err != nil {
			return "", err
		}
	}
	return s.Endpoint.Put(ctx, key, body, c)
}

func (s *store) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	s.requests.Add(1)
	return s.Endpoint.Get(ctx, key, p, offset, same)
}

// snapshot stores a group whose only member has a manifest with random content.
func (s *store) snapshot(id pack.Volume, name string) {
	ctx, catalog := s.t.Context(), &catalogue.Client{Bucket: s.in.Bucket, Volume: id}
	require.NoError(s.t, s.in.Register(ctx, inventory.Volume{Name: string(id), ID: id}, ""))
	begun, err := catalog.Begin(ctx, catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }})
	require.NoError(s.t, err)
	_, err = s.in.Bucket.PutNew(ctx, id.Manifest(begun.Number), bucket.Bytes([]byte(name+" "+rand.Text())))
	require.NoError(s.t, err)
	_, err = catalog.Commit(ctx, &pack.Manifest{Number: begun.Number, Time: time.Now()}, 0)
	require.NoError(s.t, err)
	require.NoError(s.t, s.in.Add(ctx, inventory.Group{Name: name, Time: time.Now(),
		Members: []inventory.Member{{Volume: string(id), ID: id, Number: begun.Number}}}))
}

// groups returns the sorted names of the listed groups, and requires each to be complete.
func (s *store) groups() (names []string) {
	s.t.Helper()
	inv, err := s.in.Read(s.t.Context())
	require.NoError(s.t, err)
	for _, g := range inv.Groups {
		catalog, n, err := s.in.FindGroup(s.t.Context(), g.Members[0].Volume, g.Name)
		require.NoError(s.t, err)
		all, err := catalog.Catalogue(s.t.Context())
		require.NoError(s.t, err)
		require.NotNil(s.t, all.Find(n), g.Name)
		manifest, _, err := s.in.Bucket.GetAll(s.t.Context(), catalog.Volume.Manifest(n), 100)
		require.NoError(s.t, err)
		require.True(s.t, strings.HasPrefix(string(manifest), g.Name+" "))
		names = append(names, g.Name)
	}
	slices.Sort(names)
	return names
}

func (s *store) moveTo(to *store) *move.Move {
	return move.New(move.Config{Tenant: "shop", From: s.in.Bucket, To: to.in.Bucket, FromURL: s.url, Progress: func(int64) {}})
}

func TestAMoveCopiesWhatChangesMeanwhile(t *testing.T) {
	for name, faults := range map[string]faulty.Faults{"healthy": {}, "flaky": {Seed: 1, Passing: .2, Lost: .2},
		"without conditions": {NoIfMatch: true, NoIfNoneMatch: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := newStore(t, "first"), newStore(t, "second")
				to.in.Bucket = bucket.New(emulated.New(to.Endpoint), bucket.Config{Patience: time.Hour})
				to.Fail(faults)
				to.snapshot("other", "theirs")
				from.snapshot("a", "deleted")
				from.snapshot("b", "early")
				m := from.moveTo(to)
				require.NoError(t, m.Prepare(t.Context()))
				require.Equal(t, []string{"theirs"}, to.groups())
				require.NoError(t, from.in.Delete(t.Context(), "deleted"))
				from.snapshot("b", "late")

				from.beforePut = func(key string, _ *bucket.Body) error { return fmt.Errorf("the move has written %s", key) }
				require.NoError(t, m.Finish(t.Context()))
				require.Equal(t, []string{"early", "late", "theirs"}, to.groups())
				require.Nil(t, to.Object(pack.Volume("a").Manifest(1)))
			})
		})
	}
}

// Otherwise a repair of the previous bucket during the move would leave the new one without the catalog.
func TestAMoveWaitsForTheRepairOfALostCatalog(t *testing.T) {
	ctx, from, to := t.Context(), newStore(t, "first"), newStore(t, "second")
	from.snapshot("a", "1")
	m, key := from.moveTo(to), pack.Volume("a").Catalogue()
	require.NoError(t, m.Prepare(ctx))
	catalog, _, err := from.in.Bucket.GetAll(ctx, key, 1<<20)
	require.NoError(t, err)
	require.NoError(t, from.Delete(ctx, key))
	require.ErrorIs(t, m.Finish(ctx), move.ErrLostCatalog)
	require.Empty(t, to.groups())

	_, err = from.in.Bucket.PutNew(ctx, key, bucket.Bytes(catalog))
	require.NoError(t, err)
	require.NoError(t, m.Finish(ctx))
	require.Equal(t, []string{"1"}, to.groups())
}

func TestAMoveCanStopAtEveryWrite(t *testing.T) {
	for stop, done := int64(0), false; !done; stop++ {
		from, to := newStore(t, "first"), newStore(t, "second")
		from.snapshot("a", "1")
		from.snapshot("b", "2")
		var writes atomic.Int64
		to.beforePut = func(string, *bucket.Body) error {
			if writes.Add(1) > stop {
				return bucket.ErrDenied
			}
			return nil
		}
		done = from.moveTo(to).Finish(t.Context()) == nil
		to.groups()
		to.beforePut = nil
		from.snapshot("a", "3")
		require.NoError(t, from.moveTo(to).Finish(t.Context()))
		require.Equal(t, []string{"1", "2", "3"}, to.groups())
	}
}

func TestAMoveBackCanStopAtEveryWrite(t *testing.T) {
	for stop, done := int64(0), false; !done; stop++ {
		first, second := newStore(t, "first"), newStore(t, "second")
		first.snapshot("a", "deleted")
		first.snapshot("a", "kept")
		require.NoError(t, first.moveTo(second).Finish(t.Context()))
		require.NoError(t, second.in.Delete(t.Context(), "deleted"))
		var writes atomic.Int64
		first.beforePut = func(string, *bucket.Body) error {
			if writes.Add(1) > stop {
				return bucket.ErrDenied
			}
			return nil
		}
		done = second.moveTo(first).Finish(t.Context()) == nil
		require.Contains(t, first.groups(), "kept")
	}
}

func TestTheNewerVersionOfAVolumeWins(t *testing.T) {
	first, second := newStore(t, "first"), newStore(t, "second")
	first.snapshot("a", "1")
	first.snapshot("a", "2")
	require.NoError(t, first.moveTo(second).Finish(t.Context()))
	second.snapshot("a", "3")
	require.NoError(t, second.in.Delete(t.Context(), "1"))

	first.snapshot("b", "4")
	require.NoError(t, first.moveTo(second).Finish(t.Context()), "another class follows")
	require.Equal(t, []string{"2", "3", "4"}, second.groups())
	require.NoError(t, second.moveTo(first).Finish(t.Context()), "the classes return")
	require.Equal(t, []string{"2", "3", "4"}, first.groups())

	first.snapshot("a", "5")
	second.snapshot("a", "6")
	require.ErrorIs(t, first.moveTo(second).Finish(t.Context()), move.ErrConflict)
	require.Equal(t, []string{"2", "3", "4", "6"}, second.groups())
}

func TestOtherDataIsNeverOverwritten(t *testing.T) {
	from, to := newStore(t, "first"), newStore(t, "second")
	from.snapshot("a", "monday")
	to.snapshot("b", "monday")
	require.ErrorIs(t, from.moveTo(to).Prepare(t.Context()), move.ErrConflict)

	to = newStore(t, "third")
	_, err := to.in.Bucket.PutNew(t.Context(), pack.Volume("a").Manifest(1), bucket.Bytes([]byte("other")))
	require.NoError(t, err)
	require.ErrorIs(t, from.moveTo(to).Finish(t.Context()), move.ErrConflict)
	require.Equal(t, "other", string(to.Object(pack.Volume("a").Manifest(1))))
}

func TestACorruptCopyIsRepeated(t *testing.T) {
	from, to := newStore(t, "first"), newStore(t, "second")
	from.snapshot("a", "monday")
	to.beforePut = func(_ string, body *bucket.Body) error {
		*body = bucket.Bytes(make([]byte, body.Size))
		return nil
	}
	m := from.moveTo(to)
	require.ErrorIs(t, m.Finish(t.Context()), bucket.ErrDamaged)
	require.Empty(t, to.groups())
	to.beforePut = nil
	require.NoError(t, m.Finish(t.Context()))
	require.Equal(t, []string{"monday"}, to.groups())
}

func TestTheLastStepRereadsNoObjects(t *testing.T) {
	requests := func(snapshots int) int64 {
		from, to := newStore(t, "first"), newStore(t, "second")
		for i := range snapshots {
			from.snapshot("a", fmt.Sprint(i))
		}
		m := from.moveTo(to)
		require.NoError(t, m.Prepare(t.Context()))
		before := from.requests.Load() + to.requests.Load()
		require.NoError(t, m.Finish(t.Context()))
		return from.requests.Load() + to.requests.Load() - before
	}
	require.Equal(t, requests(5), requests(50))
}
