package catalogue_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// interrupting calls onHead before each HEAD request.
type interrupting struct {
	*faulty.Endpoint
	onHead func()
}

func (e *interrupting) Head(ctx context.Context, key string) (bucket.Info, error) {
	if e.onHead(); ctx.Err() != nil {
		return bucket.Info{}, ctx.Err()
	}
	return e.Endpoint.Head(ctx, key)
}

func clientWith(t *testing.T, c *pack.Catalogue) (*catalogue.Client, *interrupting) {
	end := &interrupting{faulty.New(), func() {}}
	cl := &catalogue.Client{Bucket: bucket.New(end, bucket.Config{}), Volume: "uid"}
	b, err := c.Seal(cl.Volume.Catalogue(), nil, rand.Reader)
	require.NoError(t, err)
	_, err = cl.Bucket.PutNew(t.Context(), cl.Volume.Catalogue(), bucket.Bytes(b))
	require.NoError(t, err)
	return cl, end
}

// TestInterruptedSweepsFinish interrupts each sweep after fewer requests than the garbage needs.
func TestInterruptedSweepsFinish(t *testing.T) {
	const names, requests = 12_000, 5000
	var small []pack.Garbage
	for n := range uint32(names / 100) {
		small = append(small, pack.Garbage{Packs: pack.Range{Upload: 1, First: 100 * n, End: 100 * (n + 1)}})
	}
	for _, garbage := range [][]pack.Garbage{small, {{Packs: pack.Range{Upload: 1, End: names}}},
		{{Segments: pack.Segments{Epoch: 1, End: names}}}} {
		cl, end := clientWith(t, &pack.Catalogue{Numbers: 1, Garbage: garbage})
		i := 0
		for _, g := range garbage {
			for key := range g.Keys(cl.Volume) {
				if i++; i%1024 < 2 || i == names { // most names are unused, as after an earlier sweep
					_, err := cl.Bucket.PutNew(t.Context(), key, bucket.Bytes([]byte("x")))
					require.NoError(t, err)
				}
			}
		}
		for sweeps := 1; ; sweeps++ {
			require.LessOrEqual(t, sweeps, 3)
			ctx, cancel := context.WithCancel(t.Context())
			var sent atomic.Int64
			end.onHead = func() {
				if sent.Add(1) > requests {
					cancel()
				}
			}
			_, err := cl.Sweep(ctx, catalogue.SweepOptions{})
			if cancel(); err == nil {
				break
			}
		}
		require.Equal(t, []string{cl.Volume.Catalogue()}, end.Keys())

		end.onHead, cl.Now = func() {}, func() time.Time { return time.Now().Add(2 * catalogue.Grace) }
		_, err := cl.Sweep(t.Context(), catalogue.SweepOptions{})
		require.NoError(t, err)
		c, err := cl.Catalogue(t.Context())
		require.NoError(t, err)
		require.Empty(t, c.Garbage)
	}
}

// TestEditsOfLargeCatalogsAreNotQuadratic edits a catalog whose lists all refer to each other. No
// deadline can interrupt that computation.
func TestEditsOfLargeCatalogsAreNotQuadratic(t *testing.T) {
	longtest.Skip(t)
	const n = 30_000
	c := &pack.Catalogue{Numbers: 2 * n}
	for i := range uint32(n) {
		number := pack.Number(2*i + 2)
		c.Snapshots = append(c.Snapshots, pack.Snapshot{Number: number, Phase: pack.Stored, Automatic: i%2 == 0,
			Log: pack.Log{Segments: pack.Segments{Epoch: 1, First: 2 * i, End: 2*i + 1}, Stored: 2*i + 1}})
		c.Packs = append(c.Packs, pack.Held{Upload: number, End: 1, Until: number})
		c.Garbage = append(c.Garbage, pack.Garbage{Manifest: number - 1, Segments: pack.Segments{Epoch: 1, First: 2*i + 1, End: 2*i + 2}})
	}
	cl, _ := clientWith(t, c)
	began := cpuTime(t)
	_, err := json.Marshal(c)
	require.NoError(t, err)
	encoding := cpuTime(t) - began

	began = cpuTime(t)
	require.NoError(t, cl.Unpin(t.Context(), 2, "pin"))
	require.Less(t, cpuTime(t)-began, 50*encoding)
	c, err = cl.Catalogue(t.Context())
	require.NoError(t, err)
	require.Len(t, c.Snapshots, n/2)
	require.Len(t, c.Packs, n/2)
}

// cpuTime returns the CPU time of this process, which does not depend on the machine's load.
func cpuTime(t *testing.T) time.Duration {
	var now unix.Timespec
	require.NoError(t, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}

func TestReadsCountAgainstTheBudget(t *testing.T) {
	cl, _ := clientWith(t, &pack.Catalogue{Numbers: 1, Garbage: make([]pack.Garbage, 10_000)})
	ctx, end := readbudget.New().Begin(t.Context(), "shop")
	defer end()
	require.NoError(t, readbudget.Hold(ctx, readbudget.Manifest, readbudget.TenantBytes-1<<20))
	_, err := cl.Catalogue(ctx)
	require.ErrorIs(t, err, readbudget.ErrExhausted)
	require.NotErrorIs(t, err, catalogue.ErrNeedsRepair)
	require.True(t, bucket.Temporary(err))
	readbudget.Release(ctx)
	_, err = cl.Catalogue(ctx)
	require.NoError(t, err)
}
