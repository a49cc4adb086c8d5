package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// What becomes of a replica of a group of several that has stopped, or cannot be opened:
//
//   - Its metadata is damaged, its journal is not: it stays the member that it is, and the next process that opens it has its state replaced
//     by a peer's (replication/local/damage.go).
//   - Its journal or its superblock is damaged: it has forgotten what it voted for and acknowledged, and is given up. The object calls it
//     lost, and whoever serves the node makes a new, empty one, with another ID, which is filled and takes its place. Never where a majority
//     of disks would not be left: then it stays Damaged, and a person decides (docs/replication.md). Its directory stays.
//   - Anything else (the disk fails, a bug): the process ends, and the next one tries again.

const (
	// endAfter is how long a keeper goes on beside a replica that has stopped, and endPodAfter how long a pod's sidecar does: to end costs
	// the pod's own volumes a pause.
	keeperRestartDelay = 2 * time.Second
	podRestartDelay    = time.Minute
	// giveUpApart is the least time between two replicas of a volume that are given up here; it doubles.
	markLostBackoff    = 30 * time.Second
	markLostMaxBackoff = time.Hour
)

// givenUp counts the replicas of a volume that were given up here.
type lostCount struct {
	n    int
	last time.Time
}

// due tells whether another may be.
func (g lostCount) due() bool {
	return g.n == 0 || time.Since(g.last) > min(markLostBackoff<<min(g.n-1, 10), markLostMaxBackoff)
}

// giveUpLimiter limits how often this process marks replicas of the same volume as lost.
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

// mend does what can be done about a member here that is not served, and returns why it is not.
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
		if h.cfg.Owns(o.Name) && r.open() != nil { // the file system is open on it
			h.fail(fmt.Errorf("the volume's local replica was marked as lost and will be replaced: %w", why))
		}
		return nil
	}
	if r.ended() {
		h.restartIfStuck(r, why)
	}
	return why
}

// mendDisk gives up the members in a disk directory of ours that is damaged.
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

// giveUp says in the object that a member here is lost, if the volume can spare it.
func (h *Host) markLost(ctx context.Context, o *v1alpha1.Volume, replica string, why error) (bool, error) {
	if !h.losses.allow(o.Name) || !o.CanSpare(replica) {
		return false, nil
	}
	changed, err := h.volumes.modify(ctx, o.Name, func(o *v1alpha1.Volume) error {
		if m := o.Member(replica); m == nil || m.Lost || m.Node != h.cfg.Node || !o.CanSpare(replica) {
			return authority.ErrUnchanged
		}
		o.GiveUp(replica)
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

// endSoon ends the process if a replica stays stopped: at once for the pod's own, without which nothing goes on.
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
