package sidecar

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// observe registers the endpoints that the commands top, trace, ui and verify use.
func (s *sidecar) observe(mux *http.ServeMux) {
	mux.HandleFunc("GET /activity", localOnly(s.trace.ServeActivity))
	mux.HandleFunc("GET /traces", localOnly(s.trace.ServeTraces))
	mux.HandleFunc("GET /paths", localOnly(s.trace.ServePaths))
	mux.HandleFunc("GET /trace-rule", localOnly(s.volumeHandler((*volume).traceRule)))
	mux.HandleFunc("PUT /trace-rule", localOnly(s.volumeHandler((*volume).setTraceRule)))
	mux.HandleFunc("GET /snapshots", localOnly(s.volumeHandler((*volume).listSnapshots)))
	mux.HandleFunc("GET /verify-cold", localOnly(s.volumeHandler((*volume).verifyCold)))
	mux.HandleFunc("POST /verify-cold", localOnly(s.volumeHandler((*volume).verifyCold)))
}

// localOnly restricts a handler to Unix sockets and the pod's loopback address, where
// port-forwarded connections arrive. It checks the destination address and not the source, because
// a service mesh proxy connects from a loopback address on behalf of any pod.
func localOnly(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if to, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok && !to.IP.IsLoopback() {
			http.Error(w, "this endpoint is not served on the pod network; use kubectl remora or kubectl port-forward",
				http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// volumeHandler returns a handler that calls answer for the mounted volume named by ?volume= and
// responds with the result as JSON.
func (s *sidecar) volumeHandler(answer func(*volume, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var result any
		name := r.FormValue("volume")
		err := fmt.Errorf("volume %q is not mounted in this pod", name)
		for _, v := range slices.Concat(s.volumes, s.remotes) {
			if st := v.status(); st.Volume == name && st.State == status.Mounted {
				result, err = answer(v, r)
			}
		}
		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			result = map[string]string{"error": err.Error()}
		}
		_ = json.NewEncoder(w).Encode(result) // the client may have disconnected
	}
}

func (v *volume) traceRule(*http.Request) (any, error) {
	atStart, err := samplingOf(v.spec.Trace)
	return map[string]string{"rule": v.trace.Sampling().String(), "atStart": atStart.String()}, err
}

func (v *volume) setTraceRule(r *http.Request) (any, error) {
	rule, err := v.spec.AllowedTrace(r.FormValue("rule"))
	if err != nil {
		return nil, err
	}
	sampling, err := samplingOf(rule)
	if err != nil {
		return nil, err
	}
	v.trace.SetSampling(sampling)
	v.s.cfg.Logger.Info("trace sampling rule changed", "volume", r.FormValue("volume"), "rule", sampling.String())
	return v.traceRule(r)
}

func samplingOf(t spec.Trace) (telemetry.Sampling, error) {
	if t.Kind == spec.TraceSlow {
		t.Slow = cmp.Or(t.Slow, spec.SlowByDefault)
	}
	return telemetry.ParseSampling(t.String())
}

func (v *volume) listSnapshots(r *http.Request) (any, error) {
	if v.backup == nil {
		return nil, errRemoteMount
	}
	return v.backup.ListSnapshots(r.Context(), v.keys)
}

func (v *volume) verifyCold(r *http.Request) (any, error) {
	if v.backup == nil {
		return nil, errRemoteMount
	}
	return v.backup.VerifyCold(r)
}

var errRemoteMount = errors.New("the volume has a remote mount, so the pod's sidecar does not use its bucket")
