package dev

import (
	"context"
	"io"
	"time"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// notify handles the holder's events about a sidecar attaching to or leaving a mount.
func (i *instance) notify(e holder.Event) {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	if e.Kind == holder.Gone && i.serving[e.Volume] {
		i.unserved[e.Volume] = now
		if i.unservedSince.IsZero() {
			i.unservedSince = now
		}
	}
	if i.serving[e.Volume] = e.Kind == holder.Serving; i.serving[e.Volume] {
		delete(i.unserved, e.Volume)
	}
	for volume := range i.mounts {
		if !i.serving[volume] {
			return
		}
	}
	if i.allServed, i.died = true, 0; i.everServed {
		i.log.Info("volumes are served again", "pid", e.PID, "after", since(now, i.started), "away", since(now, i.unservedSince))
	}
	i.everServed, i.unservedSince = true, time.Time{}
}

func since(now, then time.Time) string { return now.Sub(then).Round(time.Millisecond).String() }

// watchEvery is how often the hang budget is checked.
const watchEvery = 100 * time.Millisecond

// watch enforces the hang budget until ctx is done. The budget is needed because a signal cannot
// interrupt an application that is blocked on a mount.
//
//   - A volume that has been served, and then has no sidecar for the whole budget, is aborted. The
//     next sidecar that attaches gets a new mount. A volume that was never served has no budget,
//     because its pod has not started and nothing should be waiting on it.
//   - A sidecar that has served its volumes, and then does not respond for half of the budget, is
//     killed. The next sidecar has the other half to start.
func (i *instance) watch(ctx context.Context) {
	budget := i.s.cfg.HangBudget
	if budget == 0 {
		return
	}
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for asked := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if i.snapshot().leaving {
			return
		}
		for volume, waited := range i.overdue(budget) {
			i.abortMount(volume, waited)
		}
		// Probes are the main cost of an idle sidecar, so a responsive sidecar is probed rarely.
		if time.Since(i.snapshot().respondedAt) >= budget/8 && time.Since(asked) >= min(time.Second, budget/8) {
			i.probe(ctx)
			asked = time.Now()
		}
		h := i.snapshot()
		if silent := time.Since(h.respondedAt); h.sidecarProcess != nil && h.allServed && silent > budget/2 {
			i.log.Error("sidecar is running but not responding; killing it to force a restart",
				"pid", h.sidecarProcess.PID, "silent", silent.Round(time.Millisecond).String())
			h.sidecarProcess.Kill()
		}
	}
}

// overdue removes and returns the volumes that have had no sidecar for longer than budget.
func (i *instance) overdue(budget time.Duration) map[string]time.Duration {
	i.mu.Lock()
	defer i.mu.Unlock()
	over := map[string]time.Duration{}
	for volume, since := range i.unserved {
		if waited := time.Since(since); waited > budget {
			over[volume] = waited
			delete(i.unserved, volume)
		}
	}
	return over
}

// abortMount aborts a volume's FUSE connection and logs the consequences.
func (i *instance) abortMount(volume string, waited time.Duration) {
	m := i.mounts[volume]
	if err := m.Abort(); err != nil {
		i.log.Error("cannot abort the FUSE connection", "volume", i.object(volume), "err", err)
		return
	}
	i.log.Error("no sidecar served the volume within the hang budget; aborted its FUSE connection. Blocked calls "+
		"failed with ECONNABORTED, and open files return ENOTCONN permanently. The next sidecar remounts the volume; "+
		"then restart the applications that used it. A sidecar in the state Recovering needs a quorum of replicas. "+
		"If no sidecar starts, fix the error in its log and run: remora dev restart-pod POD",
		"volume", i.object(volume), "mount", m.Target(), "unserved", waited.Round(time.Millisecond).String(),
		"budget", i.s.cfg.HangBudget.String(), "log", i.sink.Path)
}

// probe requests the sidecar's status and records the time of a successful response.
func (i *instance) probe(ctx context.Context) {
	pid := i.sidecarPID()
	if pid == 0 || i.s.getFromSidecar(ctx, i.title, "/status", io.Discard) != nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sidecarProcess != nil && i.sidecarProcess.PID == pid {
		i.respondedAt = time.Now()
	}
}
