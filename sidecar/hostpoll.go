package sidecar

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
)

const (
	// pollEvery is how often the objects are looked at while there is something to do here, and
	// restingPollEvery while there is not.
	pollEvery        = 200 * time.Millisecond
	restingPollEvery = 10 * time.Second
)

// watcher is an authority that tells of changes.
type watcher interface {
	Watch(ctx context.Context, changed func()) error
}

// run looks at the objects until the host is closed.
func (h *host) run() {
	var watching atomic.Bool
	if w, ok := h.auth.(watcher); ok {
		h.work.Go(func() {
			err := w.Watch(h.ctx, func() {
				watching.Store(true)
				h.look()
			})
			if err != nil {
				h.cfg.Logger.Info("the Volume objects cannot be watched, and are polled", "err", err)
			}
		})
	}
	seen := map[string]uint64{}
	for h.ctx.Err() == nil {
		h.poll(h.ctx)
		pause := pollEvery
		if changed := h.wakeChanged(seen); !changed && watching.Load() && h.hasNothingToDo() {
			pause = restingPollEvery
		}
		select {
		case <-h.ctx.Done():
		case <-time.After(pause):
		case <-h.kick:
		}
	}
}

// wakeChanged wakes the groups whose objects have another generation than was seen, and tells whether there
// are any.
func (h *host) wakeChanged(seen map[string]uint64) (changed bool) {
	for _, r := range h.list() {
		o, _ := h.object(r.volume)
		if g, ok := r.open().(*peerGroup); ok && seen[r.id.String()] != o.Generation {
			seen[r.id.String()], changed = o.Generation, true
			g.Wake()
		}
	}
	return changed
}

// hasNothingToDo tells that only a changed object, or a replica that fails, can bring work: every volume that
// concerns this node has its voters there, and they are served by this process.
func (h *host) hasNothingToDo() bool {
	h.mu.Lock()
	all := slices.Collect(maps.Values(h.objects))
	troubled := cmp.Or(slices.Collect(maps.Values(h.said))...) != ""
	h.mu.Unlock()
	return !troubled && !slices.ContainsFunc(all, func(o v1alpha1.Volume) bool {
		return h.concerns(&o) && !h.servesVoters(&o)
	})
}

func (h *host) servesVoters(o *v1alpha1.Volume) (some bool) {
	for _, m := range o.Members {
		if m.Role != v1alpha1.RoleVoter || m.Lost {
			return false
		}
		if m.Node != h.cfg.Node {
			continue
		}
		if id, err := diskdir.ParseID(m.Replica); err != nil || h.peerGroup(uint64(id)) == nil {
			return false
		}
		some = true
	}
	return some && o.Phase == v1alpha1.VolumeReady && o.Survivor == ""
}
