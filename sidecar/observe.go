package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// observe answers what the commands top, trace and ui ask.
func (s *sidecar) observe(mux *http.ServeMux) {
	mux.HandleFunc("GET /activity", private(s.trace.ServeActivity))
	mux.HandleFunc("GET /traces", private(s.trace.ServeTraces))
	mux.HandleFunc("GET /trace-rule", private(s.ofVolume((*volume).traceRule)))
	mux.HandleFunc("PUT /trace-rule", private(s.ofVolume((*volume).setTraceRule)))
	mux.HandleFunc("GET /snapshots", private(s.ofVolume((*volume).listSnapshots)))
}

// private answers on a unix socket and on the pod's loopback address, where a port-forward arrives. It looks at
// the address that was called: the proxy of a service mesh calls from a loopback address for any pod.
func private(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if to, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok && !to.IP.IsLoopback() {
			http.Error(w, "this is not answered on the pod network; use kubectl remora or kubectl port-forward",
				http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// ofVolume answers as JSON, for the mounted volume that ?volume= names.
func (s *sidecar) ofVolume(answer func(*volume, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var result any
		name := r.FormValue("volume")
		err := fmt.Errorf("volume %q is not mounted here", name)
		for _, v := range s.volumes {
			if st := v.status(); st.Volume == name && st.State == status.Mounted {
				result, err = answer(v, r)
			}
		}
		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			result = map[string]string{"error": err.Error()}
		}
		_ = json.NewEncoder(w).Encode(result) // who asked is gone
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
	v.s.cfg.Logger.Info("the trace rule is changed", "volume", r.FormValue("volume"), "rule", sampling.String())
	return v.traceRule(r)
}

// listLimit is how long a page waits for the bucket.
const listLimit = 2 * time.Second

func (v *volume) listSnapshots(r *http.Request) (any, error) {
	if v.s.snapshots.bucket == nil {
		return nil, errors.New("the pod has no bucket")
	}
	v.mu.Lock()
	id, err := pack.ParseVolume(v.object.UID)
	v.mu.Unlock()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), listLimit)
	defer cancel()
	client := catalogue.Client{Bucket: v.s.snapshots.bucket, Volume: id, Keys: v.keys, Now: v.s.cfg.now}
	c, err := client.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return []pack.Snapshot{}, nil
	} else if err != nil {
		return nil, err
	}
	for i := range c.Snapshots {
		c.Snapshots[i].Pins = c.Snapshots[i].PinsAt(v.s.cfg.now())
	}
	return c.Snapshots, nil
}
