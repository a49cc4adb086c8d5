package cold_test

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// check returns errUnprotected unless each member's pinned snapshot has all its evicted blocks. It
// turns fault injection off.
func (s *memberSim) check() error {
	s.Fail(faulty.Faults{})
	s.settle()
	err := s.checkReplica("owner", s.group.Store())
	for i := 0; i < len(s.followers) && err == nil; i++ {
		err = s.checkReplica(s.followers[i].id, s.followers[i].store)
	}
	return err
}

func (s *memberSim) checkReplica(id string, replica *store.Store) error {
	t, ctx := s.t, s.t.Context()
	evicted, _, err := replica.Evictor.Evicted(ctx, nil, 1<<20)
	require.NoError(t, err)
	if len(evicted) == 0 {
		return nil
	}
	c, err := s.client().Catalogue(ctx)
	require.NoError(t, err)
	n := c.PinnedBy(id)
	if n == 0 {
		return fmt.Errorf("%w: %s has no pin", errUnprotected, id)
	}
	if s.snapshots[n] == nil {
		s.snapshots[n], err = restore.Find(ctx, s.client(), n)
		require.NoError(t, err)
	}
	for _, w := range evicted {
		s.count.CheckedBlocks += int64(w.Blocks.Count())
		if left := w.Blocks.Without(s.stored(s.snapshots[n], replica, w)); !left.IsZero() {
			return fmt.Errorf("%w: %s has pinned snapshot %d, which is missing %d blocks of inode %d",
				errUnprotected, id, n, left.Count(), w.Ino)
		}
	}
	return nil
}

// stored returns the blocks of w that a snapshot has in the replica's version.
func (s *memberSim) stored(in *restore.Snapshot, replica *store.Store, w store.Want) (blocks meta.Bitmap) {
	h, err := replica.Evictor.Holding(w.Ino, w.Chunk)
	require.NoError(s.t, err)
	pieces, err := in.Locate(s.t.Context(), w)
	require.NoError(s.t, err)
	for _, p := range pieces {
		if !slices.Contains(s.Keys(), s.id.Pack(p.Pack.ID)) {
			continue
		}
		for _, name := range p.Names {
			local := &h.Seals[name.Block]
			if p.Blocks.Has(name.Block) && pack.SameWrite(&name, local) && name.CRC == local.CRC {
				blocks.Set(name.Block)
			}
		}
	}
	return blocks
}
