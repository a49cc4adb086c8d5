package sidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/change"
)

// listen serves the sidecar's HTTP API, including /readyz, /status and /metrics, until stop is
// called.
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
	mux.HandleFunc("GET /status", s.hiddenFromPods(s.status))
	mux.HandleFunc("GET /metrics", s.hiddenFromPods(s.trace.Handler().ServeHTTP))
	s.observe(mux)
	mux.HandleFunc("POST /terminating", localOnly(s.serveTerminating))
	mux.HandleFunc("POST /warm", localOnly(s.warm))
	mux.HandleFunc("POST /snapshots/diff", localOnly(s.diffSnapshots))
	if l.Addr().Network() == "unix" { // only the socket's owner can reach these endpoints
		mux.HandleFunc("GET /verify", s.reporter.ServeVerify)
		mux.HandleFunc("POST /leave", s.host.ServeShutdownPermit)
		mux.HandleFunc("DELETE /leave", s.host.ServeShutdownPermit)
		for _, op := range snapshotapi.Ops() {
			mux.HandleFunc(string(op), s.backup.Handler(op))
		}
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l) // Serve always returns an error after Close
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

// hiddenFromPods restricts a handler to local clients and to the API server, which has authorized the user of
// its pod proxy. Prometheus reads the metrics from the node plugin. Privileged mode has none, and is not restricted.
func (s *sidecar) hiddenFromPods(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		from, _, _ := net.SplitHostPort(r.RemoteAddr) // empty for a Unix socket
		if s.cluster == nil || slices.Contains(s.cluster.View().APIServers, from) {
			next(w, r)
		} else {
			localOnly(next)(w, r)
		}
	}
}

// The kubelet probes once a second, with a timeout of one second. If the volumes became ready 0.3 s
// after a failed probe, the pod would wait another 0.7 s. So readyz delays its response by up to
// readyzWait while a volume is not mounted.
const (
	readyzWait         = 800 * time.Millisecond
	readyzPollInterval = 10 * time.Millisecond
)

// readyz responds with 200 when all volumes are mounted and the local voting replicas have caught
// up.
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
	for _, v := range s.allVolumes() {
		if st := v.status(); st.State != status.Mounted {
			http.Error(w, strings.TrimSuffix("volume "+st.Volume+" is "+st.State+": "+st.OwnerError, ": "), http.StatusServiceUnavailable)
			return
		}
	}
	if s.cluster != nil && s.cluster.View().MountLost {
		http.Error(w, "a container has lost its mount or its raw device; fix: delete the pod, and create it again", http.StatusServiceUnavailable)
		return
	}
	if err := s.reporter.Ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write([]byte("ok\n"))
}

// mounted reports whether all of the pod's volumes are mounted.
func (s *sidecar) mounted() bool {
	return !slices.ContainsFunc(s.allVolumes(), func(v *volume) bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.state != status.Mounted
	})
}

func (s *sidecar) status(w http.ResponseWriter, r *http.Request) {
	pid := os.Getpid()
	p := status.Pod{Name: s.cfg.Pod, Node: s.cfg.Node, PID: &pid, Volumes: []status.Volume{}, Hosted: []status.Hosted{}}
	p.Hosted = s.reporter.Hosted()
	for i, h := range p.Hosted {
		p.Hosted[i].Download = s.backup.Download(h.Volume, h.ID)
	}
	if lacks := s.lacks.Load(); lacks != nil {
		p.Lacks = *lacks
	}
	for _, v := range s.allVolumes() {
		st := v.status()
		if v.backup != nil {
			st = v.backup.WithBucketStatus(r.Context(), st)
		}
		p.Volumes = append(p.Volumes, st)
	}
	for _, v := range s.shared.owned() {
		p.Owned = append(p.Owned, v.backup.WithBucketStatus(r.Context(), v.status()))
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(p) // the client may have disconnected
}

// warm serves POST /warm?volume=NAME[&path=PATH]; see status.Warming.
func (s *sidecar) warm(w http.ResponseWriter, r *http.Request) {
	name := r.FormValue("volume")
	refusal := "the volume is not mounted in pod " + s.cfg.Pod + "; retry when the pod is ready"
	if slices.ContainsFunc(s.remotes, func(v *volume) bool { return v.binding.Name() == name }) {
		refusal = "pod " + s.cfg.Pod + " has a remote mount of the volume, which cannot be warmed; read the files instead"
	}
	for _, v := range s.volumes {
		if st := v.status(); st.Volume == name && st.State == status.Mounted {
			v.backup.ServeWarm(w, r)
			return
		}
	}
	_ = json.NewEncoder(w).Encode(status.Warming{Error: refusal}) // the client may have disconnected
}

// diffSnapshots serves POST /snapshots/diff?volume=NAME&from=A&to=B; see change.Write.
func (s *sidecar) diffSnapshots(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	name := r.FormValue("volume")
	_ = change.Write(w, func(report func(change.Change) error) error { // the client may have disconnected
		for _, v := range s.volumes {
			if st := v.status(); st.Volume == name && st.State == status.Mounted {
				return v.backup.DiffSnapshots(r.Context(), r.FormValue("from"), r.FormValue("to"), report)
			}
		}
		return fmt.Errorf("volume %q is not mounted; retry when the pod is ready", name)
	})
}

func (v *volume) status() status.Volume {
	v.mu.Lock()
	defer v.mu.Unlock()
	object := v.binding.Object()
	st := status.Volume{Name: v.spec.Name, Volume: object.Name, State: v.state, Epoch: object.Epoch,
		Size: uint64(object.Size), Replicas: []status.Replica{}, Block: v.blockStatus()}
	if settings := v.settings.Load(); settings != nil {
		st.Durability, st.DirectIO = string(settings.Durability()), string(settings.DirectIO())
	}
	if owner := v.remote.Load(); owner != nil {
		usage := v.s.diskUsage.get(v)
		st.Remote, st.Used, st.Size = true, usage.UsedBytes, max(st.Size, usage.Bytes)
		if err := owner.Err(); err != nil {
			st.OwnerError = err.Error()
		}
	}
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
	if o, _ := v.s.host.Object(object.Name); o.UsesReplicaGroup() || object.UsesReplicaGroup() {
		if o.MajorityLost() {
			st.State = status.MajorityLost
		}
		st.Replicas = v.s.reporter.Members(object.Name)
		for i, r := range st.Replicas {
			if v.s.cluster != nil && r.State == status.Offline && r.Node != v.s.cfg.Node {
				st.Replicas[i].State = status.Unknown
			}
		}
		return st
	}
	for _, m := range object.Members {
		st.Replicas = append(st.Replicas, status.Replica{ID: m.Replica, Pod: v.s.cfg.Pod, Node: m.Node, Role: m.Role, State: replicaState, MatchIndex: st.CommittedIndex})
	}
	return st
}
