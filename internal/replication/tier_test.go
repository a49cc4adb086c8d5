package replication_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// lostTier is a tier whose bucket has lost all content.
type lostTier struct {
	catchup.Tier
	hot   []store.Want
	asked func(context.Context) // if set, called on every Fetch
}

func (lostTier) Run(context.Context)                         {}
func (lostTier) Evicts() bool                                { return false }
func (l lostTier) Hot(context.Context) ([]store.Want, error) { return l.hot, nil }

func (l lostTier) Fetch(ctx context.Context, _ meta.Ino, _ uint64, _, _ uint32) (bool, error) {
	if l.asked != nil {
		l.asked(ctx)
	}
	return true, errors.New("the bucket has lost it")
}

// coldTrio returns a trio with two files. The first evicting replicas have evicted the first file.
func coldTrio(t *testing.T, evicting uint64, tier lostTier) (*trio, []store.Want) {
	c := newTrio(t, 1, 2, 3)
	c.nodes[1].own(true)
	c.nodes[1].file("cold", 8192)
	c.nodes[1].file("warm", 8192)
	c.agree()
	chunks, _, err := c.nodes[1].group.Store().Evictor.Resident(t.Context(), nil, 10)
	require.NoError(t, err)
	for id := range evicting {
		g := c.nodes[id+1].group
		g.AttachTier(tier)
		h, err := g.Store().Evictor.Holding(chunks[0].Ino, 0)
		require.NoError(t, err)
		_, err = g.Store().Evictor.Evict(h, h.Blocks)
		require.NoError(t, err)
	}
	return c, chunks
}

func TestPeersReportHotChunks(t *testing.T) {
	c, chunks := coldTrio(t, 1, lostTier{})
	require.Empty(t, c.nodes[2].group.PeersHot(t.Context()))
	c.nodes[3].group.AttachTier(lostTier{hot: chunks})
	require.Equal(t, chunks, c.nodes[2].group.PeersHot(t.Context()))
}

// TestColdReadAsksEveryPeer checks that a peer that is itself waiting for the bucket times out
// early enough for the reader to try the peer that has the content.
func TestColdReadAsksEveryPeer(t *testing.T) {
	waits := make(chan time.Duration, 100)
	c, chunks := coldTrio(t, 2, lostTier{asked: func(ctx context.Context) {
		if end, ok := ctx.Deadline(); ok {
			waits <- time.Until(end)
		}
	}})
	request := chunks[0].Append(wire.Request(wire.BulkContent))
	require.NoError(t, c.nodes[1].group.Bulk(t.Context(), request, io.Discard))
	require.NoError(t, c.nodes[2].group.Fetch(t.Context(), chunks[0].Ino, 0, 0, 2))
	require.Zero(t, c.nodes[2].group.Store().Counts().EvictedBytes)
	require.NotEmpty(t, waits)
	require.LessOrEqual(t, <-waits, 3*time.Second)
}

func TestTheLastReplicaWaitsForNoPeer(t *testing.T) {
	c, chunks := coldTrio(t, 1, lostTier{})
	c.mu.Lock()
	c.copies, c.object[1].Role, c.object[2].Role = 1, members.Leaving, members.Leaving
	c.mu.Unlock()
	c.voters(c.nodes[1], 1)
	require.ErrorIs(t, c.nodes[1].group.Fetch(t.Context(), chunks[0].Ino, 0, 0, 2), catchup.ErrNoPeers)
}

func TestRebuildContinuesAfterLostPack(t *testing.T) {
	c, chunks := coldTrio(t, 3, lostTier{})
	c.replace(3, 4)
	g := c.add(4, nil).group
	g.AttachTier(lostTier{})
	require.Eventually(t, func() bool { return g.FillStatus().FilledBytes == chunks[1].Bytes() },
		time.Minute, 10*time.Millisecond)
}
