package cold_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
)

var quiet = slog.New(slog.DiscardHandler)

// world is the test environment: a bucket, a clock and a random source.
type world struct {
	*faulty.Endpoint
	t      testing.TB
	rng    *rand.Rand
	noise  *rand.ChaCha8
	bucket *bucket.Bucket
	skew   atomic.Int64
	gets   atomic.Int64
	got    atomic.Int64                                // bytes downloaded
	before atomic.Pointer[func(context.Context) error] // hook called before each PUT and GET
	broken sync.Map                                    // by key, the error of every GET
}

func newWorld(t testing.TB, seed uint64) *world {
	w := &world{Endpoint: faulty.New(), t: t, rng: rand.New(rand.NewPCG(seed, 16))}
	w.noise = rand.NewChaCha8([32]byte{byte(seed)})
	w.bucket = bucket.New(w, bucket.Config{Patience: 5 * time.Millisecond, FirstPause: time.Microsecond})
	w.intercept(nil)
	return w
}

func (w *world) now() time.Time { return time.Now().Add(time.Duration(w.skew.Load())) }

func (w *world) intercept(f func(context.Context) error) {
	if f == nil {
		f = func(context.Context) error { return nil }
	}
	w.before.Store(&f)
}

func (w *world) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if err := (*w.before.Load())(ctx); err != nil {
		return "", err
	}
	return w.Endpoint.Put(ctx, key, b, c)
}

func (w *world) Get(ctx context.Context, key string, p []byte, at int64, same bucket.ETag,
) (int, bucket.Info, error) {
	if err := (*w.before.Load())(ctx); err != nil {
		return 0, bucket.Info{}, err
	}
	if err, ok := w.broken.Load(key); ok {
		return 0, bucket.Info{}, err.(error)
	}
	w.gets.Add(1)
	n, info, err := w.Endpoint.Get(ctx, key, p, at, same)
	w.got.Add(int64(n))
	return n, info, err
}

func (w *world) bytes(n int) []byte {
	b := make([]byte, n)
	_, _ = w.noise.Read(b)
	return b
}

func (w *world) keys(key []byte) *seal.Keys {
	if key == nil {
		return nil
	}
	k, err := seal.New(key, "tenant")
	require.NoError(w.t, err)
	return k
}

func (w *world) newDisk() *faultfs.FS {
	fs := faultfs.New(rand.New(rand.NewPCG(w.rng.Uint64(), 1)))
	require.NoError(w.t, errors.Join(fs.MkdirAll("disks", 0o755), disk.SyncDir(fs, "/")))
	return fs
}

// cutDuring runs work and returns the disk image left by a crash or power failure at a random sync
// or request, or just after work. No later request reaches the bucket.
func (w *world) cutDuring(fs *faultfs.FS, work func()) *faultfs.FS {
	cuts := []faultfs.Cut{faultfs.Killed, faultfs.LoseAll, faultfs.LoseAll, faultfs.SomeBlocks}
	cut, rng := cuts[w.rng.IntN(len(cuts))], rand.New(rand.NewPCG(w.rng.Uint64(), 2))
	var left atomic.Int64
	left.Store(1 + w.rng.Int64N(8<<w.rng.IntN(4)))
	image := make(chan *faultfs.FS, 1)
	step := func(context.Context) error {
		n := left.Add(-1)
		if n == 0 {
			image <- fs.Image(rng, cut, nil)
		}
		if n <= 0 {
			return errors.New("the process is dead")
		}
		return nil
	}
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			_ = step(w.t.Context())
		}
		return nil
	}})
	w.intercept(step)
	work()
	for step(w.t.Context()) == nil {
	}
	w.intercept(nil)
	return <-image
}
