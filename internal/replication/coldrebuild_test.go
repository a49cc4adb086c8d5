package replication_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

var coldMiB = flag.Int("cold-mib", 10, "size of the volume in the tests that rebuild a replica with cold data")

// meteredBucket counts the bytes that all nodes download.
type meteredBucket struct {
	*faulty.Endpoint
	downloaded atomic.Int64
}

func (m *meteredBucket) Get(ctx context.Context, key string, p []byte, at int64, same bucket.ETag,
) (int, bucket.Info, error) {
	n, info, err := m.Endpoint.Get(ctx, key, p, at, same)
	m.downloaded.Add(int64(n))
	return n, info, err
}

// tieredTrio is a trio whose nodes have tiers on one bucket. Node 1 owns the volume.
type tieredTrio struct {
	*trio
	owner   *node // node 1, for writers that run while the map of nodes changes
	meter   *meteredBucket
	buckets [5]*bucket.Bucket // by node
	limits  [5]atomic.Int64   // by node
	device  bool              // write through the block device interface
	want    map[meta.Ino][]byte
	inodes  []meta.Ino
}

func newTieredTrio(t *testing.T, device bool) *tieredTrio {
	c := &tieredTrio{trio: newTrio(t, 1, 2, 3), meter: &meteredBucket{Endpoint: faulty.New()}, device: device,
		want: map[meta.Ino][]byte{}}
	for id := range c.buckets {
		c.buckets[id] = bucket.New(c.meter, bucket.Config{})
		c.limits[id].Store(1 << 40)
	}
	c.opened = c.attach
	for _, n := range c.nodes {
		c.attach(n, n.group)
	}
	c.owner = c.nodes[1]
	c.owner.own(true)
	return c
}

func (c *tieredTrio) catalogue(n *node) *catalogue.Client {
	return &catalogue.Client{Bucket: c.buckets[n.id], Volume: "uid", Keys: n.keys}
}

func (c *tieredTrio) attach(n *node, g *replication.Group) {
	t, err := cold.Open(cold.Config{Replica: g, ID: fmt.Sprint(n.id), Catalogue: c.catalogue(n), FS: n.fs,
		Limit: c.limits[n.id].Load, PeersRoom: g.PeersRoom, PeersHot: g.PeersHot,
		Logger:  slog.New(slog.NewTextHandler(testWriter{c.t, n.id, &n.logs}, nil)),
		Upload:  func(context.Context) (bool, error) { return false, nil },
		Observe: func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }})
	require.NoError(c.t, err)
	g.AttachTier(t)
}

func (n *node) tier() *cold.Tier { return n.group.Tier().(*cold.Tier) }

func (c *tieredTrio) write(ino meta.Ino, at, size int) (err error) {
	data, fs := c.want[ino][at:at+size], c.owner.fs1
	_, _ = rand.Read(data)
	if c.device {
		return fs.Device(ino).Write(nil, uint64(at), slices.Clone(data))
	}
	_, err = fs.Write(&cachefs.Caller{}, ino, uint64(at), slices.Clone(data), false)
	return err
}

// addCold writes a device image or files, takes a snapshot, and makes every running replica evict
// at least 90% of the volume. It returns the size of the new data.
func (c *tieredTrio) addCold() int64 {
	t, owner, total, size := c.t, c.nodes[1], *coldMiB<<20, 256<<10
	if c.device {
		size = total
	}
	for range total / size {
		a, err := owner.fs1.Create(&cachefs.Caller{}, meta.Root, fmt.Sprint(len(c.inodes)),
			cachefs.Node{Mode: syscall.S_IFREG | 0o600})
		require.NoError(t, err)
		_, err = owner.fs1.SetAttr(&cachefs.Caller{}, a.Ino, cachefs.SetAttr{Size: new(uint64(size))})
		require.NoError(t, err)
		c.inodes, c.want[a.Ino] = append(c.inodes, a.Ino), make([]byte, size)
		for at := 0; at < size; at += 256 << 10 {
			require.NoError(t, c.write(a.Ino, at, 256<<10))
		}
	}
	_, err := snapshot.Create(t.Context(), upload.Config{Bucket: c.buckets[1], Volume: "uid", Name: "tenant/v",
		Keys: owner.keys, FS: owner.fs, Dir: "disk-0", Rand: rand.Reader, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler), PackBlocks: 1024, Automatic: true}, owner.group, c.sync)
	require.NoError(t, err)
	c.agree()
	for id, n := range c.nodes {
		if n.group == nil {
			continue
		}
		c.limits[id].Store(int64(total) / 70 * 8) // eviction stops at 7/8 of the limit
		_, err := n.tier().Round(t.Context())
		require.NoError(t, err)
		require.LessOrEqual(t, n.tier().Status().Resident, int64(total)/10)
		c.limits[id].Store(1 << 40)
	}
	return int64(total)
}

func (c *tieredTrio) sync(ctx context.Context) error {
	return c.owner.fs1.Sync(ctx, &cachefs.Caller{})
}

// overwrite overwrites random blocks until stop is called.
func (c *tieredTrio) overwrite() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			// Write only every fourth block, so that most data stays cold on a slow machine too.
			ino := c.inodes[mrand.IntN(len(c.inodes))]
			err := c.write(ino, mrand.IntN(len(c.want[ino])/(4*record.BlockSize))*4*record.BlockSize, record.BlockSize)
			if err == nil && i%4 == 0 {
				err = c.sync(c.t.Context())
			}
			if err != nil {
				c.t.Error(err)
				return
			}
		}
	})
	c.t.Cleanup(func() { cancel(); writer.Wait() })
	return func() {
		cancel()
		writer.Wait()
		require.NoError(c.t, c.sync(c.t.Context()))
	}
}

// replaceLost replaces the lost node 3 with node 4, and waits until that is a voter.
func (c *tieredTrio) replaceLost() *node {
	c.lose(3)
	c.replace(3, 4)
	n := c.add(4, nil)
	c.voters(c.nodes[1], 1, 2, 4)
	return n
}

// requireOwnPinSuffices drops the pins of all other replicas, deletes everything that is then
// unprotected, and checks that n has the right contents without any peer's help.
func (c *tieredTrio) requireOwnPinSuffices(n *node) {
	t, ctx, client := c.t, c.t.Context(), c.catalogue(n)
	c.agree()
	n.own(false)
	var others []string
	for id, other := range c.nodes {
		if other != n {
			other.stop()
			others = append(others, fmt.Sprint(id))
		}
	}
	if n.id != 3 {
		others = append(others, "3")
	}
	require.NoError(t, client.DropReplicaPins(ctx, others))
	all, err := client.Catalogue(ctx)
	require.NoError(t, err)
	for _, s := range all.Snapshots {
		if err := client.Delete(ctx, s.Number, true); !errors.Is(err, catalogue.ErrNoSnapshot) && err != nil {
			require.ErrorIs(t, err, catalogue.ErrPinned)
		}
	}
	_, err = client.Sweep(ctx, catalogue.SweepOptions{Now: true})
	require.NoError(t, err)
	for ino, want := range c.want {
		got := make([]byte, len(want))
		for at := 0; at < len(got); at += 256 << 10 {
			_, err := n.fs1.Read(&cachefs.Caller{}, ino, uint64(at), got[at:at+256<<10])
			require.NoError(t, err)
		}
		require.True(t, slices.Equal(want, got), "inode %d has the wrong contents", ino)
	}
}

// requireFewDownloads runs rebuild, and checks that the nodes download at most 5% of the cold part
// of size bytes meanwhile.
func (c *tieredTrio) requireFewDownloads(size int64, rebuild func()) {
	before, coldBytes := c.meter.downloaded.Load(), size/10*9
	rebuild()
	got := c.meter.downloaded.Load() - before
	c.t.Logf("downloaded %d bytes, %.2f%% of %d cold bytes", got, 100*float64(got)/float64(coldBytes), coldBytes)
	require.LessOrEqual(c.t, got, coldBytes/20)
}

func TestNewReplicaSkipsColdData(t *testing.T) {
	for _, mode := range []string{"file", "block"} {
		t.Run(mode, func(t *testing.T) {
			c := newTieredTrio(t, mode == "block")
			size := c.addCold()
			// The replicas have evicted different blocks, and the snapshot is from an earlier owner.
			require.NoError(t, c.nodes[2].group.Fetch(t.Context(), c.inodes[0], 0, 0, 64))
			c.nodes[1].fs1.Close()
			c.nodes[1].own(false)
			stop := c.overwrite()
			c.requireFewDownloads(size, func() { c.replaceLost() })
			stop()
			verdict, err := c.nodes[1].group.Verify(t.Context(), false)
			require.NoError(t, err)
			require.True(t, verdict.Same, "%+v", verdict)
			c.nodes[4].crash()
			c.nodes[4].start(nil)
			c.requireOwnPinSuffices(c.nodes[4])
		})
	}
}

func TestReturningReplicaSkipsColdData(t *testing.T) {
	c := newTieredTrio(t, false)
	c.addCold()
	n := c.nodes[3]
	n.stop()
	stop := c.overwrite()
	c.nodes[2].stop() // a restart discards the log that node 3 would need
	c.nodes[2].start(nil)
	stop()
	size := c.addCold()
	for _, id := range []uint64{1, 2} {
		c.nodes[id].stop()
		c.nodes[id].start(nil)
	}
	c.requireFewDownloads(size, func() {
		n.start(nil)
		require.Eventually(t, func() bool {
			st := n.group.FillStatus()
			return st.Complete && st.FilledBytes >= size // only a state transfer leaves blocks to fill
		}, time.Minute, 10*time.Millisecond)
	})
	c.requireOwnPinSuffices(n)
}

// TestColdRebuildFallsBack checks that a replica that cannot skip cold data receives all of it.
func TestColdRebuildFallsBack(t *testing.T) {
	for name, prepare := range map[string]func(*tieredTrio){
		"no tier":      func(c *tieredTrio) { c.opened = nil },
		"no limit":     func(c *tieredTrio) { c.limits[4].Store(0) },
		"other bucket": func(c *tieredTrio) { c.buckets[4] = bucket.New(faulty.New(), bucket.Config{}) },
		"no access": func(c *tieredTrio) {
			refusing := faulty.New()
			refusing.Fail(faulty.Faults{Final: 1})
			c.buckets[4] = bucket.New(refusing, bucket.Config{})
		},
		"older peers": func(c *tieredTrio) { c.intercept = olderPeers(1, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newTieredTrio(t, false)
			prepare(c)
			size := c.addCold()
			require.Equal(t, store.Counts{ResidentBytes: size}, residency(c.replaceLost()))
		})
	}
}

func residency(n *node) store.Counts {
	all := n.group.Store().Counts()
	return store.Counts{ResidentBytes: all.ResidentBytes, EvictedBytes: all.EvictedBytes}
}

// olderPeers makes peers reject BulkEvicted, as the releases without that request do.
func olderPeers(ids ...uint64) func(context.Context, uint64, []byte) error {
	return func(_ context.Context, peer uint64, request []byte) error {
		if request[0] == wire.BulkEvicted && slices.Contains(ids, peer) {
			return wire.ErrMessage
		}
		return nil
	}
}

func TestOneNewPeerSufficesToSkipColdData(t *testing.T) {
	c := newTieredTrio(t, false)
	c.intercept = olderPeers(1)
	size := c.addCold()
	// Node 2 has blocks on disk that the older node 1 would have to download.
	for _, ino := range c.inodes[:len(c.inodes)/2] {
		require.NoError(t, c.nodes[2].group.Fetch(t.Context(), ino, 0, 0, 64))
	}
	c.requireFewDownloads(size, func() { c.replaceLost() })
}
