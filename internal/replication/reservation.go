package replication

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
)

const (
	overhead    = 16 << 10    // allowance for the metadata of one operation
	scarceBytes = 64 << 20    // free space below which freed space is reclaimed early
	warnEvery   = time.Minute // minimum interval between two full-disk warnings
)

// Room reserves n bytes for an operation that grows the volume. It returns ENOSPC unless this disk
// and the disks of a quorum have enough free space. If freed space on this disk can be reclaimed,
// Room waits for that first. The caller must hold no lock.
func (g *Group) Room(n int64) error {
	for {
		// Both may free space after takeSpace has measured it.
		retained, applied := g.RetainedBytes() > 0, g.replica.Applied()
		ok, err := g.disk.takeSpace(n + overhead)
		if err != nil {
			return err
		}
		if ok && g.awaitStore() {
			break
		}
		if !g.disk.dropRetained() && !retained && !g.reclaim(applied) && !g.evict(n+overhead) && !g.disk.yieldFrozen() {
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

// awaitStore reports whether the store can write. It is called when the disk has free space. If
// that space was just freed, for example by dropping a retained log, a stalled store resumes at its
// next retry, so awaitStore waits briefly for that.
func (g *Group) awaitStore() bool {
	const polls, pause = 25, 10 * time.Millisecond
	for n := 0; n < polls && g.replica.Stalled() && g.hasClock(); n++ {
		time.Sleep(pause)
	}
	return !g.replica.Stalled()
}

// Free returns approximately how many bytes Room could reserve now. The caller must hold no lock.
func (g *Group) Free() int64 {
	free := g.log.Room.AtPeers()
	if here, err := g.disk.spare(); err == nil { // on error, the next call of Room reports it
		free = min(free, here)
	}
	return max(free-overhead, 0)
}

// RoomHere returns the usable free space of this disk, as reported to the peers. known is false if
// the disk cannot report its free space.
func (g *Group) RoomHere() (bytes int64, known bool) { return g.log.Room.Here() }

// countReceived samples the disk when peers have sent an eighth of what was free. On a nearly
// full disk, a fast writer would otherwise exhaust the reserve between two samples of the clock.
func (g *Group) countReceived(bytes int) {
	if g.untilSample.Add(-int64(bytes)) < 0 {
		g.sampleFreeSpace()
	}
}

// sampleFreeSpace measures the free space of the disk and updates the limits that depend on it.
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
	if s := g.Store(); free <= scarceBytes && s != nil && s.Reclaimer.Freed() {
		g.apply.RequestSpace()
	}
}

// shortenJournal waits for a checkpoint if the disk's reserve is in use and a checkpoint would free
// a journal segment.
func (g *Group) shortenJournal() {
	if g.disk.tight() && g.freesSegment() {
		g.disk.CommitAndWait()
		g.reclaim(g.replica.Applied())
	}
}

func (g *Group) freesSegment() bool { return g.apply.SinceCheckpoint() > g.disk.dir.SegmentBytes() }

// reclaim waits for a checkpoint that frees disk space. It returns false if there is nothing to
// free. The records after the index applied count, because the disk has reserved space for them.
func (g *Group) reclaim(applied record.Index) bool {
	// Unaccepted comes first, because those records become committed.
	pending := g.log.Owner.Unaccepted() > 0 || g.log.Position().Committed > applied
	mayFreeSpace := pending || g.freesSegment() || g.Store().Reclaimer.Freed()
	return mayFreeSpace && !g.replica.Stalled() && g.apply.AwaitSpace()
}

// warnFull logs which replica's disk causes ENOSPC, at most once per warnEvery.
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
