package sidecar

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// listen answers /readyz, /status and /metrics until stop is called.
func (s *sidecar) listen() (stop func(), err error) {
	if s.cfg.Listen == "" {
		return func() {}, nil
	}
	var l net.Listener
	if path, ok := strings.CutPrefix(s.cfg.Listen, "unix:"); ok {
		l, err = holder.Listen(path)
	} else {
		l, err = net.Listen("tcp", s.cfg.Listen)
	}
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.HandleFunc("GET /status", s.status)
	mux.Handle("GET /metrics", s.trace.Handler())
	s.observe(mux)
	if l.Addr().Network() == "unix" { // for this user alone
		mux.HandleFunc("GET /verify", s.reporter.ServeVerify)
		mux.HandleFunc("GET /verify-cold", s.volumeHandler((*volume).verifyCold))
		mux.HandleFunc("POST /leave", s.host.ServeShutdownPermit)
		mux.HandleFunc("DELETE /leave", s.host.ServeShutdownPermit)
		s.serveSnapshots(mux)
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l) // always ends with an error: Close
	}()
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			_ = server.Close()
		}
		<-done
	}, nil
}

// serveSnapshots answers, each with ?volume=NAME:
//
//	POST   /snapshots         [name, schedule, hold, full=true, keep, wait=false]: snapshot.Status
//	GET    /snapshots/status  those that wait; with name [wait=true]: that one
//	DELETE /snapshots         name: gives up one that waits
//	POST   /snapshots/hold    limit: {"hold": ID}
//	DELETE /snapshots/hold    hold
func (s *sidecar) serveSnapshots(mux *http.ServeMux) {
	mux.HandleFunc("POST /snapshots", s.backup.Handler(backup.Call.Create))
	mux.HandleFunc("GET /snapshots/status", s.backup.Handler(backup.Call.Get))
	mux.HandleFunc("DELETE /snapshots", s.backup.Handler(backup.Call.Cancel))
	mux.HandleFunc("POST /snapshots/hold", s.backup.Handler(backup.Call.Hold))
	mux.HandleFunc("DELETE /snapshots/hold", s.backup.Handler(backup.Call.Release))
}

// kubelet asks once a second and gives an answer a second. A pod whose sidecar is ready 0.3 s after the question would lose the other 0.7:
// the answer waits that long for it to be "ready".
const (
	readyzWait         = 800 * time.Millisecond
	readyzPollInterval = 10 * time.Millisecond
)

// readyz is 200 when every volume is mounted.
func (s *sidecar) readyz(w http.ResponseWriter, r *http.Request) {
	if s.cfg.inCluster() {
		until, cancel := context.WithTimeout(r.Context(), readyzWait)
		defer cancel()
		tick := time.NewTicker(readyzPollInterval)
		defer tick.Stop()
		for !s.mounted() && until.Err() == nil {
			select {
			case <-until.Done():
			case <-tick.C:
			}
		}
	}
	for _, v := range s.volumes {
		if st := v.status(); st.State != status.Mounted {
			http.Error(w, "volume "+st.Volume+" is "+st.State, http.StatusServiceUnavailable)
			return
		}
	}
	if err := s.reporter.Ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write([]byte("ok\n"))
}

// mounted tells whether every volume is.
func (s *sidecar) mounted() bool {
	return !slices.ContainsFunc(s.volumes, func(v *volume) bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.state != status.Mounted
	})
}

func (s *sidecar) status(w http.ResponseWriter, r *http.Request) {
	pid := os.Getpid()
	p := status.Pod{Name: s.cfg.Pod, Node: s.cfg.Node, PID: &pid, Volumes: []status.Volume{}, Hosted: []status.Hosted{}}
	p.Hosted = s.reporter.Hosted()
	if lacks := s.lacks.Load(); lacks != nil {
		p.Lacks = *lacks
	}
	for _, v := range s.volumes {
		p.Volumes = append(p.Volumes, v.backup.WithBucketStatus(r.Context(), v.status()))
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(p) // who asked is gone
}

func (v *volume) status() status.Volume {
	v.mu.Lock()
	defer v.mu.Unlock()
	object := v.claim.Object()
	st := status.Volume{Name: v.spec.Name, Volume: object.Name, State: v.state, Epoch: object.Epoch,
		Size: uint64(object.Size), Replicas: []status.Replica{}, Block: v.blockStatus()}
	replicaState := status.Offline
	if v.ready {
		log := v.group.Status()
		st.AppliedIndex, st.CommittedIndex = uint64(log.Applied), uint64(log.Committed)
		st.Used, st.InBucket = v.fs.Used(), v.s.backup.InBucket(object.Name)
		replicaState = status.InSync
		if log.Err != nil {
			st.State, replicaState = status.Failed, status.Offline
		}
	}
	if v.state == status.Damaged {
		replicaState = status.Damaged
	}
	if o, _ := v.s.host.Object(object.Name); o.Several() || object.Several() {
		if o.MajorityLost() {
			st.State = status.MajorityLost
		}
		st.Replicas = v.s.reporter.Members(object.Name)
		return st
	}
	for _, m := range object.Members {
		st.Replicas = append(st.Replicas, status.Replica{ID: m.Replica, Pod: v.s.cfg.Pod, Node: m.Node, Role: m.Role, State: replicaState, MatchIndex: st.CommittedIndex})
	}
	return st
}
