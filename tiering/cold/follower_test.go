package cold_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/tiering/cold"
)

// follower is a second replica that applies the owner's log under the test's control.
type follower struct {
	of    *volume
	id    string // "" means "follower"
	fs    *faultfs.FS
	at    store.Checkpoint
	most  record.Index // highest index ever applied
	store *store.Store
	tier  *cold.Tier
}

func (f *follower) Hold(ctx context.Context) (context.Context, func(), error) {
	return ctx, func() {}, nil
}
func (f *follower) Store() *store.Store { return f.store }
func (f *follower) DiskRoom() int64     { return 1 << 40 }

func (f *follower) Checkpoint(context.Context) (err error) {
	if f.at, err = f.store.Checkpoint(); err != nil {
		return err
	}
	return f.store.Reclaimer.Reclaim(f.at.Index, false)
}

func (f *follower) config() store.Config {
	return store.Config{FS: f.fs, Dir: "disks", Checkpoint: f.at, Keys: f.of.keys(f.of.key), Rand: rand.Reader,
		Logger: quiet, MemTableBytes: 64 << 10, BlobCache: 2}
}

// start opens the store and replays only the required records, like a replica that has no contact
// with its peers.
func (f *follower) start() {
	cfg := f.config()
	var err error
	f.store, err = store.Open(cfg)
	require.NoError(f.of.t, err)
	f.apply(f.store.Opened())
	require.NoError(f.of.t, f.Checkpoint(f.of.t.Context()))
	f.tier = f.of.openTier(cmp.Or(f.id, "follower"), f, f.fs, cfg.Keys)
}

// install transfers the owner's state to a closed follower, and starts the follower.
func (f *follower) install() {
	t := f.of.t
	f.of.settle()
	state, err := f.of.group.Store().Snapshot()
	require.NoError(t, err)
	var stream bytes.Buffer
	since := meta.Change{Epoch: f.at.Acceptance.Epoch, Seq: f.at.Acceptance.Last}
	require.NoError(t, errors.Join(state.SendSince(t.Context(), &stream, since), state.Close()))
	rows, err := store.ReadSnapshot(&stream)
	require.NoError(t, err)
	require.NoError(t, store.Install(f.config(), rows.Position(), rows.Next))
	f.at = rows.Position()
	f.start()
}

func (f *follower) apply(upTo record.Index) {
	f.of.mu.Lock()
	defer f.of.mu.Unlock()
	f.most = max(f.most, upTo)
	for i := f.store.Position().Index + 1; i <= upTo; i++ {
		require.NoError(f.of.t, f.store.Apply([]store.Entry{f.of.log[i]}))
	}
}

func (f *follower) powerCut() {
	f.fs = f.fs.Image(f.of.rng, faultfs.LoseAll, nil)
	require.NoError(f.of.t, f.store.Close())
	f.start()
}

// readAll fetches all evicted blocks and verifies all blocks against their seals.
func (f *follower) readAll() {
	t := f.of.t
	evicted, _, err := f.store.Evictor.Evicted(t.Context(), nil, 1<<20)
	require.NoError(t, err)
	for _, w := range evicted {
		_, err := f.tier.Fetch(t.Context(), w.Ino, w.Chunk, 0, record.ChunkBlocks)
		require.NoError(t, err)
	}
	require.Zero(t, f.store.Counts().EvictedBytes)
	f.apply(f.most) // blocks of later records may have reached the disk before a power failure
	all, _, err := f.store.Evictor.Resident(t.Context(), nil, 1<<20)
	require.NoError(t, err)
	for _, w := range all {
		c, err := f.store.Exporter.Export(w)
		require.NoError(t, err)
		require.Equal(t, w.Blocks, c.Blocks)
	}
}
