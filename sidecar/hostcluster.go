package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/volume/health"
)

// follow does in a cluster what the view asks beside serving members: a keeper gives directories back, and a
// pod's sidecar stays within reach of the keepers.
func (h *host) follow() {
	if h.cluster == nil || !h.cluster.watched.Load() {
		return
	}
	view := h.cluster.view.Load()
	if h.cfg.Keeper {
		gone := func(disk string) bool {
			return !slices.ContainsFunc(view.Volumes, func(v authority.Assigned) bool { return v.Disk == disk })
		}
		h.disks.forgetDamage(gone)
		for _, d := range h.disks.list() {
			if gone(d.name) {
				h.release(d)
			}
		}
	}
	if len(view.Keepers) > 0 {
		_, err := h.network()
		h.say("network", err)
	}
	if net := h.transport(); net != nil && !h.cfg.Keeper {
		unknown := func(addr string) bool { return addr == "" }
		net.KeepInTouch(slices.DeleteFunc(slices.Collect(maps.Values(view.Keepers)), unknown))
	}
	for _, r := range h.list() {
		h.followReplica(r)
	}
}

func (h *host) followReplica(r *hosted) {
	o, _ := h.object(r.volume)
	assigned := h.cluster.assigned(r.volume)
	switch {
	case o.Survivor == r.id.String() && !r.survivor:
		h.reopen(r, fmt.Errorf("the loss of the other copies of volume %s was accepted", r.volume))
	case h.owns(r.volume) && o.Several() && assigned.Name == "":
		h.end(fmt.Errorf("volume %s belongs to another pod by now", r.volume))
	case h.owns(r.volume) && o.Several() && o.Member(r.id.String()) == nil:
		h.end(fmt.Errorf("replica %s of volume %s is no member any more; a new one takes its place", r.id, r.volume))
	default:
		h.verifyOnce(r, assigned.Verify)
	}
}

// reopen has a replica opened anew. Its journal is read once, so that takes the whole directory; and of a
// pod's sidecar, whose file systems are open on it, another process.
func (h *host) reopen(r *hosted, why error) {
	if h.cluster == nil || !h.cfg.Keeper {
		h.end(why)
		return
	}
	h.cfg.Logger.Warn("a disk directory is opened anew", "disk", r.disk.name, "err", why)
	h.release(r.disk)
	h.look()
}

// release closes a disk directory with its replicas, which hand leadership on.
func (h *host) release(d *openDisk) {
	var closing errgroup.Group
	in := slices.DeleteFunc(slices.AppendSeq(h.list(), maps.Values(h.parked)), func(r *hosted) bool { return r.disk != d })
	for _, r := range in {
		closing.Go(r.close)
	}
	err := closing.Wait()
	h.givenUpClosing.Wait()
	h.mu.Lock()
	for _, r := range in {
		delete(h.hosted, r.id)
		delete(h.parked, r.id)
	}
	h.mu.Unlock()
	if err := errors.Join(err, h.disks.release(d)); err != nil {
		h.cfg.Logger.Error("a disk directory did not close well; its next server replays the journal",
			"disk", d.name, "err", err)
	}
	h.cfg.Logger.Info("gave a disk directory back", "disk", d.name)
}

// verifyTries is how often a comparison is begun while a copy gives no digest: it may just be changing hands, or catching up.
const verifyTries = 4

// verifyOnce compares the copies of a group that is led here, once for each request.
func (h *host) verifyOnce(r *hosted, request string) {
	g, open := r.open().(*peerGroup)
	if request == "" || request == r.verifying || !open || !g.Status().Group.Leads {
		return
	}
	r.verifying = request
	h.work.Go(func() {
		scrub := strings.HasPrefix(request, "scrub")
		found, err := g.Verify(h.ctx, scrub)
		silent := func() (some bool) {
			for _, d := range found.Replicas {
				some = some || d.Err != ""
			}
			return some
		}
		for try := 1; try < verifyTries && err == nil && silent(); try++ {
			time.Sleep(time.Second)
			found, err = g.Verify(h.ctx, scrub)
		}
		verdict := &health.Verdict{Request: request, Index: uint64(found.Index), Same: found.Same}
		if err != nil {
			h.cfg.Logger.Warn("the copies cannot be compared", "volume", r.volume, "err", err)
			verdict.Problems = []string{fmt.Sprintf("replica %s could not begin: see the log of its server", r.id)}
		}
		for _, d := range found.Replicas {
			problem := ""
			if d.Scrubbed != nil {
				verdict.Healed += d.Scrubbed.Healed
			}
			switch {
			case d.Err != "":
				problem = "gave no digest"
				h.cfg.Logger.Warn("a copy gave no digest", "volume", r.volume, "replica", d.Replica, "err", d.Err)
			case d.Scrubbed != nil && d.Scrubbed.Bad > d.Scrubbed.Healed:
				problem = fmt.Sprintf("has %d bad blocks that no peer could give", d.Scrubbed.Bad-d.Scrubbed.Healed)
			case !found.Same:
				problem = fmt.Sprintf("has digest %.8s", d.Digest)
			default:
				continue
			}
			verdict.Problems = append(verdict.Problems, "replica "+d.Replica+" "+problem)
		}
		r.verdict.Store(verdict)
	})
}
