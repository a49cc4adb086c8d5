package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// A member of a replicated volume that has stopped or cannot be opened is handled according to the
// cause:
//
//   - If its metadata is corrupt but its journal is intact, the replica stays a member. The next
//     process that opens it replaces the metadata by state transfer (see package
//     replication/local).
//   - If its journal or superblock is corrupt, the replica has lost its votes and acknowledgments.
//     It is marked as lost in the Volume object, and a new replica with a new ID is created on the
//     node and rebuilt. The old directory is kept. If the volume would lose quorum, the replica
//     instead stays Damaged until an operator decides (docs/operate/replication.md).
//   - After any other failure, such as a disk error or a bug, the process exits and its successor
//     retries.

const (
	// keeperRestartDelay is how long a keeper keeps running with a stopped replica. podRestartDelay
	// is the same for a pod's sidecar. It is longer because a restart pauses the pod's own volumes.
	keeperRestartDelay = 2 * time.Second
	podRestartDelay    = time.Minute
	// markLostBackoff is the minimum time before this process marks another replica of the same
	// volume as lost. It doubles each time, up to markLostMaxBackoff.
	markLostBackoff    = 30 * time.Second
	markLostMaxBackoff = time.Hour
)

// lostCount records how many replicas of a volume this process has marked as lost, and when it last
// did so.
type lostCount struct {
	n    int
	last time.Time
}

// due reports whether the backoff has elapsed, so that another replica may be marked as lost.
func (g lostCount) due() bool {
	return g.n == 0 || time.Since(g.last) > backoff.Exponential{First: markLostBackoff, Max: markLostMaxBackoff}.Delay(g.n-1)
}

// lossLimiter limits how often this process marks replicas of the same volume as lost.
type lossLimiter struct {
	mu       sync.Mutex
	byVolume map[string]lostCount
}

func (l *lossLimiter) allow(volume string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byVolume[volume].due()
}

func (l *lossLimiter) record(volume string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byVolume[volume] = lostCount{l.byVolume[volume].n + 1, time.Now()}
}

// counts returns how many replicas this process has marked as lost, by volume.
func (l *lossLimiter) counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[string]int{}
	for volume, g := range l.byVolume {
		counts[volume] = g.n
	}
	return counts
}

// repair handles a local member that has failed with the error why. It returns nil if the member
// was marked as lost, and an error otherwise.
func (h *Host) repair(ctx context.Context, o *v1alpha1.Volume, r *Replica, why error) error {
	if failure.Corrupt(why) {
		gone, err := h.markLost(ctx, o, r.id.String(), why)
		if !gone || err != nil {
			return errors.Join(why, err)
		}
		h.replicas.remove(r.id)
		h.lostClosing.Go(func() {
			if err := r.Close(); err != nil {
				h.cfg.Logger.Warn("cannot cleanly close a replica that was marked as lost", "volume", r.volume, "replica", r.id.String(), "err", err)
			}
		})
		if h.cfg.Owns(o.Name) && r.open() != nil { // the pod's file system is using the replica
			h.fail(fmt.Errorf("the volume's local replica was marked as lost and will be replaced: %w", why))
		}
		return nil
	}
	if r.ended() {
		h.restartIfStuck(r, why)
	}
	return why
}

// repairDisk marks a member as lost if its disk directory is corrupt.
func (h *Host) repairDisk(ctx context.Context, o *v1alpha1.Volume, m *v1alpha1.Member) error {
	why := h.cfg.Disks.Corruption(m.Disk)
	if why == nil || m.Lost {
		return nil
	}
	if gone, err := h.markLost(ctx, o, m.Replica, why); !gone || err != nil {
		return errors.Join(why, err)
	}
	return nil
}

// markLost marks a local member as lost in the Volume object, if the volume keeps quorum without
// the member and the backoff has elapsed. It reports whether the member is now lost or removed.
func (h *Host) markLost(ctx context.Context, o *v1alpha1.Volume, replica string, why error) (bool, error) {
	if !h.losses.allow(o.Name) || !o.CanSpare(replica) {
		return false, nil
	}
	changed, err := h.volumes.modify(ctx, o.Name, func(o *v1alpha1.Volume) error {
		if m := o.Member(replica); m == nil || m.Lost || m.Node != h.cfg.Node || !o.CanSpare(replica) {
			return authority.ErrUnchanged
		}
		o.MarkLost(replica)
		return nil
	})
	if err != nil {
		return false, err
	}
	*o = changed
	if m := o.Member(replica); m != nil && !m.Lost {
		return false, nil
	}
	h.losses.record(o.Name)
	h.cfg.Logger.Error("marked a corrupt replica as lost; a new replica will be rebuilt from its peers, "+
		"and the old directory is kept",
		"volume", o.Name, "replica", replica, "err", why)
	return true, nil
}

// restartIfStuck calls reopen once a replica has been stopped for long enough. There is no delay
// for a replica of the pod's own volume, because that volume cannot be served without it.
func (h *Host) restartIfStuck(r *Replica, why error) {
	limit := podRestartDelay
	switch {
	case h.cfg.Owns(r.volume):
		limit = 0
	case h.cfg.Keeper:
		limit = keeperRestartDelay
	}
	r.mu.Lock()
	if r.stopped.IsZero() {
		r.stopped = time.Now()
	}
	since := r.stopped
	r.mu.Unlock()
	if time.Since(since) >= limit {
		h.reopen(r, fmt.Errorf("replica %s of volume %s has stopped and must be reopened: %w", r.id, r.volume, why))
	}
}
