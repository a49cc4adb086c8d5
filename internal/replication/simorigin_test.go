package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// This file simulates a lazy restore. The first replica starts with only the metadata of an origin,
// which is the volume's state at index 1. The leader downloads the content while the group grows and
// suffers faults. Package cold has its own simulation of the bucket and the pins.

const simOriginIndex record.Index = 1

// simOrigin is the snapshot that the volume is restored from.
type simOrigin struct {
	at     meta.Change
	blocks map[simBlock]simOriginBlock
}

type simOriginBlock struct {
	seal record.Seal
	data []byte
}

// makeOrigin returns a record that fills every chunk, and commits it to the oracle.
func (s *sim) makeOrigin(keys *seal.Keys) *record.Record {
	o := s.newOwner(&simLife{simProcess: &simProcess{s: s}, keys: keys}, 1)
	c := &simChange{o: o, name: o.name, chunks: map[string]*meta.Chunk{}}
	r := c.make(func(c *simChange) {
		c.set(meta.SaltKey(uint32(o.name.Incarnation)), o.salt)
		for i := range simFiles * simChunks {
			c.write(meta.ChunkKey(meta.Ino(2+i/simChunks), uint64(i%simChunks)), meta.Chunk{}, 0, simBlocks)
		}
	})
	require.NoError(s.t, errors.Join(keys.Learn(o.name.Incarnation, o.salt[8:]), c.seal(r)))
	s.epoch, s.origin = 1, &simOrigin{at: c.last(), blocks: map[simBlock]simOriginBlock{}}
	for _, op := range r.Ops {
		for i, sl := range op.Seals {
			s.origin.blocks[simBlock{op.Blob, sl.Block}] = simOriginBlock{sl, op.Data[i*record.BlockSize:][:record.BlockSize]}
		}
	}
	s.oracle.write(r.Name, &simRecord{kind: record.Owner, muts: r.Muts, blocks: c.writes})
	s.oracle.commit(simOriginIndex, consensus.AloneTerm, r, 1)
	return r
}

// restoreInto gives the first replica the metadata of a new origin.
func (s *sim) restoreInto(n *simNode, replica *diskdir.Replica) {
	cfg := store.Config{FS: n.fs, Dir: replica.Path(), Logger: slog.New(slog.DiscardHandler), Offline: true,
		Rand: &simReader{r: mrand.New(mrand.NewPCG(s.seed, 41))}, MemTableBytes: 256 << 10}
	if s.plan.key != nil {
		var err error
		cfg.Keys, err = seal.New(s.plan.key, "tenant")
		require.NoError(s.t, err)
	}
	r := s.makeOrigin(cfg.Keys)
	rows := slices.SortedFunc(slices.Values(r.Muts), func(a, b record.Mutation) int { return bytes.Compare(a.Key, b.Key) })
	at := store.Checkpoint{Index: simOriginIndex, Acceptance: record.Acceptance{Epoch: r.Name.Epoch, Incarnation: r.Name.Incarnation}}
	require.NoError(s.t, store.Install(cfg, at, func() (key, value []byte, err error) {
		if len(rows) == 0 {
			return nil, nil, io.EOF
		}
		key, value, rows = rows[0].Key, rows[0].Value, rows[1:]
		return key, value, nil
	}))
	cfg.Checkpoint = at
	st, err := store.Open(cfg)
	require.NoError(s.t, err)
	_, err = st.Checkpoint()
	require.NoError(s.t, errors.Join(err, st.Reclaimer.Reclaim(at.Index, false), st.Close(), replica.SaveCheckpoint(at, 0)))
	n.pinned.Store(true)
	s.worked("lazy restores", 1)
	s.after(50*time.Millisecond, s.growSoon)
	s.after(s.plan.downloadEvery, s.downloadSoon)
}

// growSoon adds the other replicas as soon as the restored volume is open.
func (s *sim) growSoon() {
	if s.grow(); s.copies() == 1 && !s.healing {
		s.after(50*time.Millisecond, s.growSoon)
	}
}

// downloadSoon periodically lets the replicas that may download fetch one chunk.
func (s *sim) downloadSoon() {
	s.after(s.plan.downloadEvery, s.downloadSoon)
	for _, n := range s.nodes {
		l := n.life
		if l == nil || n.witness || !l.opened.Load() || l.closing.Load() || l.applying.Load() || n.thaws() > 0 ||
			!n.pinned.Load() || !l.group.MayDownload() {
			continue
		}
		l.run(func() {
			ctx, release, err := l.group.Hold(context.Background())
			if err != nil {
				return
			}
			defer release()
			wants, _, _ := l.group.Store().Filler.Missing(ctx, nil, simFiles*simChunks) // the process may have crashed
			for _, w := range wants {
				if cold, _ := (simTier{l}).Fetch(ctx, w.Ino, w.Chunk, 0, simBlocks); cold {
					return
				}
			}
		})
	}
}

// checkCovered returns an error unless the origin has every block that a replica is missing. The caller
// holds s.mu.
func (s *sim) checkCovered(n *simNode, st *simState) error {
	for _, b := range st.absent {
		if !n.pinned.Load() || at(s.oracle.blocks[b], st.index).from != simOriginIndex {
			return fmt.Errorf("%d blocks are missing, and block %d of blob %d is in no pinned origin", len(st.absent), b.block, b.blob)
		}
	}
	if len(st.absent) > 0 {
		s.work["learners that are covered by their origin"]++
	}
	return nil
}

// simTier is the tier of a replica of a lazily restored volume. It implements catchup.Tier and
// catchup.Origin.
type simTier struct{ l *simLife }

func (t simTier) Fetch(_ context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error) {
	st, origin := t.l.group.Store(), t.l.s.origin
	h, err := st.Evictor.Holding(ino, chunk)
	if err != nil || !t.Restoring() {
		return false, err
	}
	c := store.Content{Ino: ino, Chunk: chunk, Blob: h.Blob, Last: h.Last}
	if c.Blocks, err = st.Filler.Unchanged(h.Blob, h.Absent.And(meta.BitmapOf(first, n)), origin.at); err != nil || c.Blocks.IsZero() {
		return false, err
	}
	for i := range uint32(simBlocks) {
		if b := origin.blocks[simBlock{h.Blob, i}]; c.Blocks.Has(i) {
			c.Seals, c.Data = append(c.Seals, b.seal), append(c.Data, b.data...)
		}
	}
	t.l.s.worked("blocks downloaded", len(c.Seals))
	_, err = st.Filler.FillSealed(c)
	return true, err
}

func (t simTier) OriginAt(context.Context) (meta.Change, bool, error) {
	return t.l.s.origin.at, t.Restoring(), nil
}

func (t simTier) OriginFile() ([]byte, error) {
	if !t.Restoring() || t.l.group.Store().Filler.Complete() {
		return nil, nil
	}
	return []byte("origin"), nil
}

// AdoptOrigin always fails on some nodes, which must then be rebuilt in full.
func (t simTier) AdoptOrigin(context.Context, []byte) error {
	if t.l.dead.Load() || mix(t.l.s.seed, t.l.n.id, 42)%8 == 0 {
		return errors.New("the bucket is read-only")
	}
	t.l.n.pinned.Store(true)
	return nil
}

func (t simTier) Restoring() bool                                   { return t.l.n.pinned.Load() }
func (simTier) Heal(context.Context, store.Want) error              { return errors.ErrUnsupported }
func (simTier) Evicts() bool                                        { return false }
func (simTier) EvictAbsent(context.Context, []store.SealList) error { return errors.ErrUnsupported }
func (simTier) MakeRoom(context.Context, int64) bool                { return false }
func (simTier) Hot(context.Context) ([]store.Want, error)           { return nil, nil }
func (simTier) Run(context.Context)                                 {}
