package restore_test

import (
	"context"
	"errors"
	mrand "math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

var errDead = errors.New("the process is dead")

// crashingEndpoint simulates a client that crashes at a chosen request. That request may or may not
// be executed, and all requests fail from then on.
type crashingEndpoint struct {
	bucket.Endpoint
	mu      sync.Mutex
	left    int // requests until the crash; negative means never
	made    bool
	at      string // if set, the crash happens at the first request for this key
	objects map[string]int64
}

func newCrashingEndpoint() *crashingEndpoint {
	return &crashingEndpoint{Endpoint: faulty.New(), left: -1, objects: map[string]int64{}}
}

// die schedules a crash after n more requests, or never if n is negative. If made is set, the
// bucket still executes the fatal request.
func (m *crashingEndpoint) die(n int, made bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left, m.made, m.at = n, made, ""
}

func (m *crashingEndpoint) dieAt(key string) {
	m.die(0, true)
	m.at = key
}

func (m *crashingEndpoint) request(key string, do func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.at == key {
		m.at = ""
	}
	switch {
	case m.left < 0 || m.at != "":
		return do()
	case m.left == 0:
		if m.made {
			m.made = false
			_ = do()
		}
		return errDead
	}
	m.left--
	return do()
}

func (m *crashingEndpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (tag bucket.ETag, err error) {
	err = m.request(key, func() (err error) {
		if tag, err = m.Endpoint.Put(ctx, key, body, c); err == nil {
			m.objects[key] = body.Size
		}
		return err
	})
	return tag, err
}

func (m *crashingEndpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (n int, info bucket.Info, err error) {
	err = m.request(key, func() (err error) { n, info, err = m.Endpoint.Get(ctx, key, p, offset, same); return err })
	return n, info, err
}

func (m *crashingEndpoint) Head(ctx context.Context, key string) (info bucket.Info, err error) {
	err = m.request(key, func() (err error) { info, err = m.Endpoint.Head(ctx, key); return err })
	return info, err
}

func (m *crashingEndpoint) Delete(ctx context.Context, key string) error {
	return m.request(key, func() error { delete(m.objects, key); return m.Endpoint.Delete(ctx, key) })
}

// TestUploaderCrashes crashes an upload at successively later requests. It checks that no manifest
// references a missing object, that the next upload reuses or collects what the crashed one left,
// and that every stored snapshot matches the volume.
func TestUploaderCrashes(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		end := newCrashingEndpoint()
		m := newMachine(t, rng, end)
		m.steps(60)
		were := map[pack.Number]string{}
		deaths := 0
		for n, made := 0, false; ; {
			end.die(n, made)
			s, was, err := m.create(t.Context(), rng)
			end.die(-1, false)
			were[s.Number] = was
			end.check(t, m)
			if err == nil {
				break
			}
			require.ErrorIs(t, err, errDead, "at request %d", n)
			deaths++
			if made = !made; !made {
				n += 1 + rng.IntN(2+n)
			}
		}
		require.Greater(t, deaths, 4)
		m.steps(10)
		s, was, err := m.create(t.Context(), rng)
		require.NoError(t, err)
		were[s.Number] = was
		used := end.check(t, m)
		for key := range end.objects {
			require.True(t, used[key] || !strings.Contains(key, "/pack/"), "unreferenced pack %s was not deleted", key)
		}
		c, err := (&catalogue.Client{Bucket: m.bucket, Volume: volume, Keys: m.cfg.Keys}).Catalogue(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(c.Snapshots), 2)
		for _, s := range c.Snapshots {
			require.Equal(t, pack.Stored, s.Phase)
			r := restoreTo(t, rng, m.bucket, m.Key(), m.Key(), s.Number, at(7))
			fs := r.own()
			require.Equal(t, were[s.Number], replicationtest.DescribeFS(t, fs), "snapshot %d", s.Number)
			fs.Close()
			r.close()
		}
	})
}

func (m *crashingEndpoint) packs() (keys []string) {
	for key := range m.objects {
		if strings.Contains(key, "/pack/") {
			keys = append(keys, key)
		}
	}
	return keys
}

// check collects all garbage, verifies that the packs of all stored snapshots exist, and returns
// their keys.
func (m *crashingEndpoint) check(t *testing.T, of *machine) map[string]bool {
	_, err := of.source().Sweep(t.Context(), catalogue.SweepOptions{Now: true})
	require.NoError(t, err)
	used := map[string]bool{}
	c, err := of.source().Catalogue(t.Context())
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return used
	}
	require.NoError(t, err)
	for _, s := range c.Snapshots {
		if s.Phase == pack.Uploading {
			continue
		}
		f, err := of.source().Manifest(t.Context(), s.Number)
		require.NoError(t, err)
		for _, p := range f.Packs {
			require.Equal(t, p.Size, m.objects[volume.Pack(p.ID)], "snapshot %d references pack %v", s.Number, p.ID)
			used[volume.Pack(p.ID)] = true
		}
	}
	return used
}

// TestTwoUploads checks that, of two concurrent uploads that each assume the other has crashed,
// only the later one commits and reports success.
func TestTwoUploads(t *testing.T) {
	rng := mrand.New(mrand.NewPCG(1, 52))
	end := newCrashingEndpoint()
	m := newMachine(t, rng, end)
	m.steps(60)
	cfg := m.cfg
	require.NoError(t, m.Freeze("both").Use(func(st *store.FrozenState) error { cfg.Store = st; return nil }))
	begin := func() *upload.Upload {
		u, err := upload.Begin(t.Context(), cfg)
		require.NoError(t, err)
		return u
	}
	first := begin()
	second := begin()
	_, err := first.Finish(t.Context())
	require.ErrorIs(t, err, catalogue.ErrSuperseded)
	end.check(t, m)
	s, err := second.Finish(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, s.Number)
	used := end.check(t, m)
	require.NotEmpty(t, used)
	require.NoError(t, errors.Join(first.Close(), second.Close()))

	// The third upload stores its manifest but does not commit before the fourth begins.
	third := begin()
	end.dieAt(volume.Manifest(3))
	_, err = third.Finish(t.Context())
	require.ErrorIs(t, err, errDead)
	end.die(-1, false)
	fourth := begin()
	_, err = fourth.Finish(t.Context())
	require.NoError(t, err)
	require.NoError(t, errors.Join(third.Close(), fourth.Close()))
	end.check(t, m)
	c, err := (&catalogue.Client{Bucket: m.bucket, Volume: volume, Keys: m.cfg.Keys}).Catalogue(t.Context())
	require.NoError(t, err)
	require.Len(t, c.Snapshots, 2)
}
