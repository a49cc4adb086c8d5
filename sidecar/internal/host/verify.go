package host

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/remora-storage/remora/volume/health"
)

// verifyTries is the number of attempts to verify a volume while a replica returns no digest. The
// replica may be moving to another process or catching up.
const verifyTries = 4

// verifyOnce compares a volume's replicas in the background if r is the leader. It runs once for
// each distinct request.
func (h *Host) verifyOnce(r *Replica, request string) {
	g, open := r.open().(*peerGroup)
	if request == "" || request == r.verifying || !open || !g.Status().Group.Leads {
		return
	}
	r.verifying = request
	h.work.Go(func() {
		scrub := strings.HasPrefix(request, "scrub")
		found, err := g.Verify(h.ctx, scrub)
		digestMissing := func() (some bool) {
			for _, d := range found.Replicas {
				some = some || d.Err != ""
			}
			return some
		}
		for try := 1; try < verifyTries && err == nil && digestMissing(); try++ {
			time.Sleep(time.Second)
			found, err = g.Verify(h.ctx, scrub)
		}
		verdict := &health.Verdict{Request: request, Index: uint64(found.Index), Same: found.Same}
		if err != nil {
			h.cfg.Logger.Warn("cannot verify the volume's replicas", "volume", r.volume, "err", err)
			verdict.Problems = []string{
				fmt.Sprintf("replica %s could not start the verification; see the log of its sidecar or keeper", r.id)}
		}
		for _, d := range found.Replicas {
			problem := ""
			if d.Scrubbed != nil {
				verdict.Healed += d.Scrubbed.Healed
			}
			switch {
			case d.Err != "":
				problem = "returned no digest"
				h.cfg.Logger.Warn("replica returned no digest during verification", "volume", r.volume, "replica", d.Replica, "err", d.Err)
			case d.Scrubbed != nil && d.Scrubbed.Bad > d.Scrubbed.Healed:
				problem = fmt.Sprintf("has %d bad blocks that no peer could repair", d.Scrubbed.Bad-d.Scrubbed.Healed)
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

// ServeVerify serves /verify?volume=NAME, which compares the replicas of a volume that has a
// replica in this process. With scrub=1 it also verifies the checksum of every block.
func (rep *Reporter) ServeVerify(w http.ResponseWriter, r *http.Request) {
	answer := func(code int, v any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(v) // the client may have disconnected
	}
	failed := func(code int, why string) { answer(code, map[string]string{"error": why}) }
	name := r.URL.Query().Get("volume")
	g := rep.hostedGroup(name)
	if g == nil {
		failed(http.StatusNotFound, "volume "+name+" is not replicated, or has no open replica in this process")
		return
	}
	v, err := g.Verify(r.Context(), r.URL.Query().Get("scrub") == "1")
	if err != nil {
		failed(http.StatusInternalServerError, err.Error())
		return
	}
	answer(http.StatusOK, v)
}

// hostedGroup returns the open local replica of a replicated volume, or nil.
func (rep *Reporter) hostedGroup(volume string) *peerGroup {
	for _, r := range rep.withPeers() {
		if r.volume != volume {
			continue
		}
		r.mu.Lock()
		g, ok := r.group.(*peerGroup)
		r.mu.Unlock()
		if ok {
			return g
		}
	}
	return nil
}
