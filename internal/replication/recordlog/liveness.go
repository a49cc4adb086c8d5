package recordlog

import (
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/internal/slowdisk"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// diskWindowTicks is the length of a window of package slowdisk.
const diskWindowTicks = 40

// Liveness describes whether the owner's work completes, and which links and disks hold it up.
type Liveness struct {
	// Blocked is how long the local owner's writes have made no progress.
	Blocked     time.Duration
	FailedLinks []consensus.FailedLink
	SlowDisks   []slowdisk.Disk // only a leader can compare disks
}

// liveness measures Liveness, and acknowledges records ahead of a slow local disk.
type liveness struct {
	log   *Log
	disks slowdisk.Detector
	// bypassing mirrors Core.BypassesDisk for callers without the log's lock.
	bypassing atomic.Bool
	// decided is the last index that was acknowledged before the local disk had it.
	decided    record.Index
	acceptance record.Acceptance // at decided

	synced     bool // a local sync has ended in this window
	admitting  int  // callers that wait in Owner.Admit
	admitTicks int  // for how long none of them has been admitted
}

// Liveness returns the current measurements.
func (l *Log) Liveness() Liveness {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.replica.Stopped() {
		return Liveness{}
	}
	now := Liveness{FailedLinks: l.core.FailedLinks(), SlowDisks: l.liveness.disks.Slow()}
	// Writes to a full disk fail instead, and a state transfer is progress.
	if l.writer.noSpace == nil && !l.replica.Stalled() && (!l.replica.ReplacingState() || len(now.FailedLinks) > 0) {
		ticks := max(int(l.core.Stalled()), l.liveness.admitTicks)
		now.Blocked = time.Duration(ticks) * max(l.replica.Peers.Tick, 0)
	}
	return now
}

// acknowledgeDecided wakes the waiters of records that a quorum has synced without the local disk.
func (v *liveness) acknowledgeDecided() {
	l := v.log
	if !l.core.BypassesDisk() || l.writer.noSpace != nil || l.replica.Err() != nil {
		return
	}
	if index, a := l.core.Decided(); record.Index(index) > max(v.decided, l.committed) {
		v.decided, v.acceptance = record.Index(index), a
		l.Owner.bulk.accepted(a.Last, telemetry.Now())
		l.Owner.wakeReached()
	}
}

// observe records the duration of the sync that a follower's response reports.
func (v *liveness) observe(m *pb.Message) {
	if _, took := wire.SyncTimes(m); m.Type == pb.MsgAppResp && took > 0 {
		v.disks.Synced(m.From, time.Duration(took))
	}
}

func (v *liveness) syncedLocally(took time.Duration) {
	v.synced = true
	v.disks.Synced(v.log.replica.ID, took)
}

func (v *liveness) tick() {
	l, self := v.log, v.log.replica.ID
	v.bypassing.Store(l.core.BypassesDisk())
	if v.admitting > 0 {
		v.admitTicks++
	}
	if v.admitting > 0 || l.unapplied > l.maxUnapplied()/4 {
		v.disks.Backlogged(self)
	}
	// Writers that wait for the local disk give the others nothing to sync, so the last result stands.
	if l.ticks%diskWindowTicks != 0 || v.admitTicks > diskWindowTicks && l.core.Undecided() == 0 {
		return
	}
	if !v.synced && len(l.writer.unsynced) > 0 {
		v.disks.Synced(self, time.Duration(telemetry.Now()-l.writer.unsynced[0].since))
	}
	v.synced = false
	v.disks.EndWindow(l.core.Members().Voters)
	slow := slices.ContainsFunc(v.disks.Slow(), func(d slowdisk.Disk) bool { return d.Member == self })
	if l.replica.Peers.Tick > 0 && l.placer.paused.Swap(slow) != slow && slow {
		l.replica.Logger.Warn("the local disk is slow; committing through the other replicas")
	}
}
