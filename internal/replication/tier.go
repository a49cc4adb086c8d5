package replication

import (
	"context"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/local"
)

// AttachTier connects a newly opened replica to its tier, and runs the tier until the group is
// closed.
func (g *Group) AttachTier(t catchup.Tier) {
	g.filler.SetTier(t)
	g.running.Go(func() { t.Run(g.ctx) })
	if g.filler.Restoring() { // even a replica without peers must find out that it is covered
		g.startFiller()
	}
}

// MayDownload reports whether this replica is the one that downloads a lazy restore from the bucket.
func (g *Group) MayDownload() bool { return g.filler.MayDownload() }

// Tier returns the attached tier, or nil if there is none.
func (g *Group) Tier() catchup.Tier { return g.filler.Tier() }

// Checkpoint makes durable everything that the store contained at the time of the call.
func (g *Group) Checkpoint(ctx context.Context) error {
	ctx, release, err := g.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	// Sync most of the data now, while records are still being applied. A sync error stops the
	// store, so the checkpoint below fails too.
	_ = g.Store().Filler.SyncPlaced()
	if err := g.apply.AwaitNewCheckpoint(ctx); err != nil {
		return err
	}
	if g.replica.Stopped() {
		return local.ErrUnavailable
	}
	return nil
}

// Settle waits until all committed records are applied. It fails if there is no leader, because the
// commit index is then unknown.
func (g *Group) Settle(ctx context.Context) error {
	if g.log.Status().Leader == 0 {
		return local.ErrUnavailable
	}
	return g.log.AwaitApplied(ctx)
}

// DiskRoom returns the disk's usable free space, or a very large number if that is unknown.
func (g *Group) DiskRoom() int64 {
	if room, err := g.disk.spare(); err == nil {
		return room
	}
	return 1 << 62
}

// PeersRoom returns the usable free space of the fullest disk among the other voters.
func (g *Group) PeersRoom() int64 { return g.log.Room.AtFullestPeer() }

// PeersHot lists the chunks that applications use frequently at another replica.
func (g *Group) PeersHot(ctx context.Context) []store.Want { return g.filler.PeersHot(ctx) }

// evict waits for the tier to evict cold content from the disk, and reports whether n bytes then
// fit.
func (g *Group) evict(n int64) bool {
	t := g.Tier()
	return t != nil && !g.replica.Stalled() && t.MakeRoom(g.ctx, n)
}
