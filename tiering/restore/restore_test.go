package restore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

var (
	seeds = flag.Int("seeds", 2, "number of random histories per test")
	seed  = flag.Uint64("seed", 0, "run only the history with this seed")
)

func eachSeed(t *testing.T, test func(t *testing.T, rng *mrand.Rand)) {
	for i := range longtest.Seeds(*seeds) {
		s := uint64(i + 1)
		if *seed != 0 {
			s = *seed
		}
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			t.Parallel()
			test(t, mrand.New(mrand.NewPCG(s, 51)))
		})
		if *seed != 0 {
			return
		}
	}
}

const volume = pack.Volume("uid")

// machine is a test volume with a random history, and its bucket.
type machine struct {
	*replicationtest.History
	t      testing.TB
	bucket *bucket.Bucket
	cfg    upload.Config
	noise  *mrand.ChaCha8
}

func newMachine(t testing.TB, rng *mrand.Rand, end bucket.Endpoint) *machine {
	m := &machine{History: replicationtest.NewMemHistory(t, rng), t: t, bucket: newBucket(end)}
	t.Cleanup(m.Stop)
	m.cfg = upload.Config{Bucket: m.bucket, Volume: volume, Name: "default/data-db-0", Keys: keysOf(t, m.Key()), Size: 1 << 30,
		FS: m.FS(), Dir: m.ReplicaDir(), Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}
	m.cfg.Store = m.Group().Store().Exporter
	m.cfg.PackBlocks, m.cfg.Names = 16<<rng.IntN(6), 1+rng.Uint32N(8)
	m.noise = mrand.NewChaCha8([32]byte{byte(rng.Uint32())})
	m.cfg.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := m.cfg.Store.Get(meta.SaltKey(uint32(i)))
		return b[8:], err
	})
	return m
}

func newBucket(end bucket.Endpoint) *bucket.Bucket {
	return bucket.New(end, bucket.Config{Patience: time.Millisecond, FirstPause: time.Microsecond, MaxPause: time.Millisecond})
}

func (m *machine) source() *catalogue.Client {
	return &catalogue.Client{Bucket: m.bucket, Volume: volume, Keys: keysOf(m.t, m.Key())}
}

func (m *machine) steps(n int) {
	for range n {
		m.Step()
	}
}

// create uploads a snapshot while the volume keeps changing, and returns a description of the
// volume's contents at the snapshot. On error, only the entry's number is set.
func (m *machine) create(ctx context.Context, rng *mrand.Rand) (s pack.Snapshot, was string, err error) {
	m.steps(rng.IntN(30))
	f, was := m.Freeze("create"), m.Now()
	defer f.Drop()
	m.steps(rng.IntN(20))
	err = f.Use(func(st *store.FrozenState) error {
		cfg := m.cfg
		cfg.Store = st
		u, err := upload.Begin(ctx, cfg)
		if err != nil {
			return err
		}
		s, err = u.Finish(ctx)
		s.Number = u.Number()
		return errors.Join(err, u.Close())
	})
	return s, was, err
}

// clone is a store restored from a snapshot.
type clone struct {
	t     testing.TB
	cfg   store.Config
	store *store.Store
}

func (c *clone) save() error {
	at, err := c.store.Checkpoint()
	if err == nil {
		c.cfg.Checkpoint = at
		err = c.store.Reclaimer.Reclaim(at.Index, false)
	}
	return err
}

func keysOf(t testing.TB, key []byte) *seal.Keys {
	if key == nil {
		return nil
	}
	k, err := seal.New(key, "tenant")
	require.NoError(t, err)
	return k
}

// restoreTo restores snapshot n into a new store. was is the source volume's key, and is is the new
// volume's key, which may be the same.
func restoreTo(t testing.TB, rng *mrand.Rand, b *bucket.Bucket, was, is []byte, n pack.Number, index func(*restore.Snapshot) record.Index) *clone {
	ctx := t.Context()
	from := &catalogue.Client{Bucket: b, Volume: volume, Keys: keysOf(t, was)}
	s, err := restore.Find(ctx, from, n)
	require.NoError(t, err)
	c := install(t, rng, s, is, index)
	require.NoError(t, s.Fill(ctx, c.store, c.cfg.Keys, c.save))
	require.True(t, c.store.Filler.Complete())
	return c
}

// install creates a store with the snapshot's metadata and no data.
func install(t testing.TB, rng *mrand.Rand, s *restore.Snapshot, is []byte,
	index func(*restore.Snapshot) record.Index) *clone {
	var err error
	fs := faultfs.New(mrand.New(mrand.NewPCG(rng.Uint64(), 1)))
	require.NoError(t, fs.MkdirAll("r", 0o755))
	require.NoError(t, disk.SyncDir(fs, "/"))
	c := &clone{t: t, cfg: store.Config{FS: fs, Dir: "r", Keys: keysOf(t, is), Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}}
	c.cfg.Checkpoint, err = s.Install(t.Context(), c.cfg, index(s))
	require.NoError(t, err)
	c.open()
	return c
}

func (c *clone) open() {
	var err error
	c.store, err = store.Open(c.cfg)
	require.NoError(c.t, err)
	c.cfg.Checkpoint, err = c.store.EndReplay()
	require.NoError(c.t, err)
	require.NoError(c.t, c.store.Reclaimer.Reclaim(c.cfg.Checkpoint.Index, false))
}

func (c *clone) close() { require.NoError(c.t, c.store.Close()) }

func (c *clone) digest() store.Digest {
	d, err := c.store.Digest(c.t.Context())
	require.NoError(c.t, err)
	return d
}

// log is an unreplicated cachefs.Log that applies every record immediately.
type log struct {
	mu      sync.Mutex
	store   *store.Store
	applied func([]*record.Record)
}

func (l *log) Append(r *record.Record, _ telemetry.SpanRef) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.store.Apply([]store.Entry{{Index: l.store.Position().Index + 1, Record: r}})
}

func (l *log) OnApplied(f func([]*record.Record)) { l.applied = f }
func (*log) Admit() error                         { return nil }
func (*log) Room(int64) error                     { return nil }

func (*log) Wait(context.Context, record.Seq) (ref telemetry.SpanRef, err error) { return ref, nil }

// own opens the clone's file system as the volume's next owner.
func (c *clone) own() *cachefs.FS {
	fs, err := cachefs.Open(c.t.Context(), c.nextOwner(), false)
	require.NoError(c.t, err)
	return fs
}

// nextOwner begins a new epoch.
func (c *clone) nextOwner() cachefs.Config {
	last := c.store.Position().Acceptance
	name := record.Name{Epoch: last.Epoch + 1, Incarnation: last.Incarnation + 1}
	salt := make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(salt, name.Epoch)
	_, _ = rand.Read(salt[8:])
	l := &log{store: c.store}
	require.NoError(c.t, l.Append(&record.Record{Kind: record.Owner, Name: name,
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}, telemetry.SpanRef{}))
	return cachefs.Config{Log: l, State: c.store, Keys: c.cfg.Keys, Epoch: name.Epoch, Incarnation: name.Incarnation,
		Session: 1, NewSession: true, Size: 1 << 30, Now: time.Now, Logger: c.cfg.Logger}
}

func at(i record.Index) func(*restore.Snapshot) record.Index {
	return func(*restore.Snapshot) record.Index { return i }
}

func original(s *restore.Snapshot) record.Index { return s.Position.Index }

// TestSnapshots checks that each snapshot of a changing volume restores to the state at its point
// in time, with a new key or without a key, and that separate restores of a snapshot are identical.
func TestSnapshots(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		m.steps(60)
		var were []string
		for range 4 {
			s, was, err := m.create(t.Context(), rng)
			require.NoError(t, err)
			were = append(were, was)
			require.EqualValues(t, len(were), s.Number)
			m.steps(rng.IntN(30))
		}
		var key []byte
		if rng.IntN(4) > 0 {
			key = make([]byte, seal.KeySize)
			_, _ = rand.Read(key)
		}
		for i, was := range were {
			n := pack.Number(i + 1)
			a := restoreTo(t, rng, m.bucket, m.Key(), key, n, at(1))
			b := restoreTo(t, rng, m.bucket, m.Key(), key, n, at(1))
			require.Equal(t, a.digest(), b.digest())
			b.close()
			a.close()
			a.open() // reopen to check that the restored data is durable
			fs := a.own()
			require.Equal(t, was, replicationtest.DescribeFS(t, fs), "snapshot %d", n)
			fs.Close()
			a.close()
		}
	})
}

// TestSameKey checks that a replica restored with the original key is bit-identical to the source
// volume.
func TestSameKey(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		m.steps(100)
		_, _, err := m.create(t.Context(), rng)
		require.NoError(t, err)
		var want store.Digest
		m.still(func(s *store.Store) error {
			if _, err = upload.Run(t.Context(), m.cfg); err == nil {
				want, err = s.Digest(t.Context())
			}
			return err
		})
		c := restoreTo(t, rng, m.bucket, m.Key(), m.Key(), 0, original)
		require.Equal(t, want, c.digest())
		c.close()
	})
}

// openClone opens a replica that snapshot.CreateReplica created.
func openClone(t testing.TB, p snapshot.Place, name string, id diskdir.ID) *clone {
	dir, err := diskdir.Open(p.FS, p.FS.PathJoin(p.Disks, name), p.Tenant, snapshot.SegmentBytes, rand.Reader)
	require.NoError(t, err)
	r, err := dir.OpenReplica(id)
	require.NoError(t, err)
	c := &clone{t: t, cfg: store.Config{FS: p.FS, Dir: r.Path(), Checkpoint: r.Checkpoint(), Keys: p.Keys, Rand: rand.Reader, Logger: p.Logger}}
	require.NoError(t, errors.Join(r.Close(), dir.Close()))
	c.open()
	return c
}
