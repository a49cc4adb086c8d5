package replication

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

const (
	overhead    = 16 << 10    // the metadata of one operation
	scarceBytes = 64 << 20    // so little room makes a replica give back what is freed soon
	warnEvery   = time.Minute // at least between two lines in the log about a full disk
)

// Room reserves n bytes for an operation that makes the volume larger. It returns ENOSPC unless this disk and
// those of a quorum have them. While something that was freed here is on its way back to the disk, it waits for that.
// The caller holds no lock.
func (g *Group) Room(n int64) error {
	for {
		ok, err := g.disk.takeSpace(n + overhead)
		if err != nil {
			return err
		}
		if ok && !g.replica.Stalled() {
			break
		}
		if !g.disk.dropRetained() && !g.reclaim() && !g.evict(n+overhead) && !g.disk.yieldFrozen() {
			g.warnFull(wire.Room{Replica: g.replica.ID})
			return syscall.ENOSPC
		}
	}
	least, ok := g.log.Room.Take(n + overhead)
	if ok {
		return nil
	}
	g.warnFull(least)
	return fmt.Errorf("%w: replica %016x has only %d bytes of free space", syscall.ENOSPC, least.Replica, least.Bytes)
}

// Free is about how many bytes Room would take now. The caller holds no lock.
func (g *Group) Free() int64 {
	free := g.log.Room.AtPeers()
	if here, err := g.disk.spare(); err == nil { // else Room will say it
		free = min(free, here)
	}
	return max(free-overhead, 0)
}

// RoomHere is what the disk may still take, as the peers are told; false where that is not known.
func (g *Group) RoomHere() (bytes int64, known bool) { return g.log.Room.Here() }

// countReceived samples the disk when peers have sent an eighth of what was free. On a nearly
// full disk, a fast writer would otherwise exhaust the reserve between two samples of the clock.
func (g *Group) countReceived(bytes int) {
	if g.untilSample.Add(-int64(bytes)) < 0 {
		g.sampleFreeSpace()
	}
}

// lookForRoom samples the free space of the disk.
func (g *Group) sampleFreeSpace() {
	spare := g.disk.spare
	if g.hasClock() && g.log.Rest.Resting() {
		spare = g.disk.recentSpare
	}
	free, err := spare()
	switch {
	case errors.Is(err, vfs.ErrUnsupported):
		free = wire.Unlimited
	case err != nil:
		return
	}
	g.untilSample.Store(max(free/8, sampleBytes))
	g.log.Room.SetHere(free)
	g.budgetRetained(free)
	if s := g.Store(); free <= scarceBytes && s != nil && s.Freed() {
		g.apply.RequestSpace()
	}
}

// shortenJournal waits for a checkpoint while the reserve is in use, as soon as that frees a segment.
func (g *Group) shortenJournal() {
	if g.disk.tight() && g.freesSegment() {
		g.disk.CommitAndWait()
		g.reclaim()
	}
}

func (g *Group) freesSegment() bool { return g.apply.SinceCheckpoint() > g.disk.dir.SegmentBytes() }

// reclaim waits for a checkpoint that gives space back; false if there is nothing to give.
func (g *Group) reclaim() bool {
	unaccepted := g.log.Owner.Unaccepted() // before the queue, which they go to
	queued, _ := g.apply.Pending()
	mayFreeSpace := unaccepted+queued > 0 || g.freesSegment() || g.Store().Freed()
	return mayFreeSpace && !g.replica.Stalled() && g.apply.AwaitSpace()
}

// warnFull logs, now and then, whose disk is why programs get ENOSPC.
func (g *Group) warnFull(room wire.Room) {
	last, now := g.warned.Load(), time.Now()
	if last != nil && now.Sub(*last) < warnEvery || !g.warned.CompareAndSwap(last, &now) {
		return
	}
	node := ""
	if nodeOf := g.replica.Peers.Node; nodeOf != nil {
		node = nodeOf(room.Replica)
	}
	g.replica.Logger.Warn("the disk of a replica is nearly full; applications get ENOSPC until space is freed",
		"replica", local.Name(room.Replica), "node", node, "room_bytes", room.Bytes)
}
