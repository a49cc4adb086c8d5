package ship_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	mrand "math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/upload"
)

var quiet = slog.New(slog.DiscardHandler)

// endpoint counts LIST requests, and can fail all PUTs after a given number to simulate a crash.
type endpoint struct {
	*faulty.Endpoint
	lists, putsLeft atomic.Int64
}

func (e *endpoint) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	e.lists.Add(1)
	return e.Endpoint.List(ctx, folder, token)
}

func (e *endpoint) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if e.putsLeft.Add(-1) < 0 {
		return "", bucket.ErrDenied
	}
	return e.Endpoint.Put(ctx, key, b, c)
}

const endless = 1 << 60

// pointInTime is the state of the volume at a given time.
type pointInTime struct {
	time  time.Time
	state string
}

// volume is a test volume with a random history. Its log is shipped under the test's control.
type volume struct {
	*replicationtest.History
	t       *testing.T
	id      pack.Volume
	rng     *mrand.Rand
	end     *endpoint
	bucket  *bucket.Bucket
	skew    time.Duration // offset of the clock that is used for retention
	cfg     ship.Config
	shipper *ship.Shipper
	points  []pointInTime
}

func newVolume(t *testing.T, seed uint64, cfg ship.Config) *volume {
	return newVolumeIn(t, faulty.New(), "uid", seed, cfg)
}

func newVolumeIn(t *testing.T, in *faulty.Endpoint, id pack.Volume, seed uint64, cfg ship.Config) *volume {
	v := &volume{t: t, id: id, rng: mrand.New(mrand.NewPCG(seed, 19)), end: &endpoint{Endpoint: in}, cfg: cfg}
	v.bucket = bucket.New(v.end, bucket.Config{Patience: 5 * time.Millisecond, FirstPause: time.Microsecond})
	v.History = replicationtest.NewMemHistory(t, v.rng)
	t.Cleanup(v.Stop)
	v.write(15)
	v.own()
	return v
}

func (v *volume) keys(key []byte) *seal.Keys {
	if key == nil {
		return nil
	}
	k, err := seal.New(key, "tenant")
	require.NoError(v.t, err)
	return k
}

func (v *volume) client() *catalogue.Client {
	return &catalogue.Client{Bucket: v.bucket, Volume: v.id, Keys: v.keys(v.Key()),
		Now: func() time.Time { return time.Now().Add(v.skew) }}
}

// own creates a shipper for the current owner.
func (v *volume) own() {
	v.end.putsLeft.Store(endless)
	c, g := &v.cfg, v.Group()
	c.Catalogue, c.Name, c.Store, c.Settle, c.Snapshot = v.client(), "data", liveStore{g.Store().Exporter, v}, g.Settle, v.snapshot
	c.Every, c.Rand, c.Logger = cmp.Or(c.Every, time.Hour), rand.Reader, quiet
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Observe = func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }
	c.Catalogue.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		o, err := upload.OwnerOf(g.Store().Exporter, i)
		return o.Salt, err
	})
	require.NoError(v.t, g.Still(v.t.Context(), func(*store.Store) (err error) {
		v.shipper, err = ship.New(*c)
		// This replaces the file system's callback, so the overlay keeps all records, which is
		// harmless here.
		g.OnApplied(v.shipper.Take)
		return err
	}))
}

// liveStore lets the shipper of a replaced owner keep running although its store is closed.
type liveStore struct {
	*store.Exporter
	v *volume
}

func (s liveStore) Get(key []byte) ([]byte, bool, error) { return s.v.Group().Store().Get(key) }

func (v *volume) restart() {
	v.CrashAndCheck()
	v.own()
}

func (v *volume) write(steps int) pointInTime {
	for range steps {
		v.Step()
		require.NoError(v.t, v.Sync())
		v.points = append(v.points, pointInTime{time.Now(), v.Now()})
	}
	return v.points[len(v.points)-1]
}

func (v *volume) snapshot(ctx context.Context) error {
	_, err := v.store(ctx, upload.Config{Automatic: true})
	return err
}

// store uploads a snapshot with the options Automatic and Full of kind.
func (v *volume) store(ctx context.Context, kind upload.Config) (stored pack.Snapshot, err error) {
	c := v.cfg.Catalogue
	err = v.Group().Still(ctx, func(s *store.Store) error {
		stored, err = upload.Run(ctx, upload.Config{Bucket: v.bucket, Volume: c.Volume, Name: "data", Keys: c.Keys,
			Automatic: kind.Automatic, Full: kind.Full,
			Store: s.Exporter, FS: v.FS(), Dir: v.Root(), Rand: rand.Reader, Now: c.Now, Logger: quiet, Names: 2})
		return err
	})
	return stored, err
}

// catchUp ships all records to a healthy bucket, and takes snapshots as needed.
func (v *volume) catchUp() {
	for range 6 {
		_ = v.shipper.Flush(v.t.Context()) // may fail because the chain has ended
		if snapshot, _ := v.shipper.Rebase(v.t.Context()); snapshot {
			require.NoError(v.t, v.snapshot(v.t.Context()))
		} else if st := v.shipper.Status(); st.Gap == "" && st.Queued == 0 {
			return
		}
	}
	v.t.Fatalf("the gap in the shipped log was not closed: %+v", v.shipper.Status())
}

// at restores the volume at time t and returns a description of its contents.
func (v *volume) at(t time.Time) (string, error) {
	return v.describe(restore.At(v.t.Context(), v.client(), t))
}

func (v *volume) latest() (string, error) {
	return v.describe(restore.Latest(v.t.Context(), v.client()))
}

func (v *volume) requirePoint(m pointInTime) {
	state, err := v.at(m.time)
	require.NoError(v.t, err)
	require.Equal(v.t, m.state, state)
}

func (v *volume) requireLatest(want string) {
	state, err := v.latest()
	require.NoError(v.t, err)
	require.Equal(v.t, want, state)
}

func (v *volume) windows() []restore.Window {
	c, err := v.client().Catalogue(v.t.Context())
	require.NoError(v.t, err)
	windows, err := restore.Windows(v.t.Context(), v.client(), c)
	require.NoError(v.t, err)
	return windows
}

// describe restores a snapshot with a different key and returns a description of its contents.
func (v *volume) describe(s *restore.Snapshot, err error) (string, error) {
	t, ctx := v.t, v.t.Context()
	cfg := store.Config{FS: replicationtest.NewDisk(t, 1), Dir: "node", Keys: v.keys(make([]byte, seal.KeySize)),
		Rand: rand.Reader, Logger: quiet, MemTableBytes: 64 << 10}
	if err == nil {
		cfg.Checkpoint, err = s.Install(ctx, cfg, 1)
	}
	if err != nil {
		return "", err
	}
	to, err := store.Open(cfg)
	require.NoError(t, err)
	defer to.Close()
	require.NoError(t, to.Reclaimer.Reclaim(1, false))
	if err := s.Fill(ctx, to, cfg.Keys, func() error { _, err := to.Checkpoint(); return err }); err != nil {
		return "", err
	}
	next := s.Position.Incarnation + 1
	require.NoError(t, cfg.Keys.Learn(next, make([]byte, seal.SaltSize)))
	fs, err := cachefs.Open(ctx, cachefs.Config{Log: noLog{}, State: to, Keys: cfg.Keys, Epoch: s.Position.Epoch + 1,
		Incarnation: next, Session: 1, NewSession: true, Size: 1 << 30, Now: time.Now, Logger: quiet}, false)
	require.NoError(t, err)
	defer fs.Close()
	return replicationtest.DescribeFS(t, fs), nil
}

// noLog is a cachefs.Log that never applies records, so changes stay in the overlay.
type noLog struct{}

func (noLog) Append(*record.Record, telemetry.SpanRef) error { return nil }
func (noLog) OnApplied(func([]*record.Record))               {}
func (noLog) Admit() error                                   { return nil }
func (noLog) Room(int64) error                               { return nil }

func (noLog) Wait(context.Context, record.Seq) (ref telemetry.SpanRef, err error) { return ref, nil }
