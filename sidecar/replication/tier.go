package replication

import (
	"context"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/catchup"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// AttachTier gives a replica that was just opened its tier, which runs until the group is closed.
func (g *Group) AttachTier(t catchup.Tier) {
	g.filler.SetTier(t)
	g.running.Go(func() { t.Run(g.ctx) })
}

// Tier is what was attached; nil if nothing was.
func (g *Group) Tier() catchup.Tier { return g.filler.Tier() }

// Checkpoint makes durable what the store had at the call.
func (g *Group) Checkpoint(ctx context.Context) error {
	ctx, release, err := g.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	// Most is synced here, while records are applied. An error has stopped the store, and fails the checkpoint.
	_ = g.Store().SyncPlaced()
	if err := g.apply.AwaitNewCheckpoint(ctx); err != nil {
		return err
	}
	if g.replica.Stopped() {
		return local.ErrUnavailable
	}
	return nil
}

// Settle returns when all that is committed is applied. Without a leader it is not known what that is.
func (g *Group) Settle(ctx context.Context) error {
	if g.log.Status().Leader == 0 {
		return local.ErrUnavailable
	}
	return g.log.AwaitApplied(ctx)
}

// DiskRoom is how many bytes the disk may still take; very many where it cannot tell.
func (g *Group) DiskRoom() int64 {
	if room, err := g.disk.spare(); err == nil {
		return room
	}
	return 1 << 62
}

// PeersRoom is the same of the fullest disk of the other voters.
func (g *Group) PeersRoom() int64 { return g.log.Room.AtFullestPeer() }

// PeersHot lists the chunks that programs use at another replica.
func (g *Group) PeersHot(ctx context.Context) []store.Want { return g.filler.PeersHot(ctx) }

// evict waits for cold content to leave the disk; false if n bytes will not fit.
func (g *Group) evict(n int64) bool {
	t := g.Tier()
	return t != nil && !g.replica.Stalled() && t.MakeRoom(g.ctx, n)
}
