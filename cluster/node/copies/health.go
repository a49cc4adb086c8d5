package copies

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

type report struct {
	health.Process
	activity
	at           time.Time
	backgroundAt time.Time // when Background last grew
}

// Report stores the process's health report, and records an event for each error in it. Entries for
// replicas that the process does not serve are dropped.
func (h *Handler) Report(p health.Process) {
	s, names := h.s, h.names()
	var own []health.Replica
	for _, replica := range p.Replicas {
		r, known := s.ledger.Find(h.self.Tenant, replica.Volume)
		if !known || !slices.Contains(names, replica.Volume) || s.replicasHere(r.Object)[replica.ID] == "" {
			continue
		}
		if replica.Error != "" {
			s.volumeEvent(r.Object, true, "ReplicaFailed", "the replica on node %s has failed: %s", s.cfg.Node, replica.Error)
		}
		replica.Volume, replica.Error, replica.Disk = r.Object.ID(), "", s.replicasHere(r.Object)[replica.ID]
		own = append(own, replica)
	}
	if p.Isolated != "" && h.pod != nil {
		s.cfg.Event(kube.Event{Namespace: h.pod.Namespace, Pod: h.pod.Name, UID: h.pod.UID, Warning: true,
			Reason: health.ReasonUnreachable, Message: "the sidecar cannot reach any keeper of its volumes, so " +
				"writes are blocked (see the sidecar's log). If a NetworkPolicy selects this pod, add this rule: " +
				health.EgressRule(s.cfg.Namespace)})
	}
	p.Replicas = own
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.reports, func(_ *Handler, r report) bool { return time.Since(r.at) > health.Expiry })
	now := report{Process: p, at: time.Now()}
	if before, known := s.reports[h]; known {
		if now.activity, now.backgroundAt = activitySince(before, now), before.backgroundAt; p.Background > before.Background {
			now.backgroundAt = now.at
		}
	}
	s.reports[h] = now
}

// Usage returns how full a tenant's volume is according to its sidecar on this node, or the zero
// Usage if no sidecar reports it.
func (s *Service) Usage(namespace, id string) health.Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	for h, r := range s.reports {
		for _, replica := range r.Replicas {
			if h.self.Tenant == namespace && replica.Volume == id && replica.Usage.Bytes > 0 && time.Since(r.at) <= health.Expiry {
				return replica.Usage
			}
		}
	}
	return health.Usage{}
}

// Health returns the node's health report.
func (s *Service) Health() health.Node {
	n := health.Node{Replicas: map[string]health.Replica{}, Silent: map[string]time.Duration{}}
	n.KeyService = s.cfg.KeyService
	s.addDisks(&n)
	for _, r := range s.ledger.All() {
		n.Volumes = append(n.Volumes, r.Object.ID())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n.Keeper = time.Since(s.keeper.lastSeen) < health.Expiry
	oldestFirst := func(a, b *Handler) int { return s.reports[a].at.Compare(s.reports[b].at) }
	for _, h := range slices.SortedFunc(maps.Keys(s.reports), oldestFirst) {
		r := s.reports[h]
		if time.Since(r.at) > health.Expiry {
			continue
		}
		for _, replica := range r.Replicas {
			replica.Written = 0
			n.Replicas[health.ReplicaKey(replica.Volume, replica.ID)] = replica
		}
		for node, silent := range r.Silent {
			// Only keepers are trusted to report a silent node; a tenant's pod is not.
			if least, seen := n.Silent[node]; h.pod == nil && (!seen || silent < least) {
				n.Silent[node] = silent
			}
		}
	}
	for key := range s.missing {
		n.Replicas[key] = health.Replica{Hosted: status.Hosted{State: status.Missing}}
	}
	return n
}

// serveHealth serves the health report over TLS, with a certificate from the node's CA, until ctx
// is canceled.
func (s *Service) serveHealth(ctx context.Context) error {
	var own certificate
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+health.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s.Health()) // fails only if the client has disconnected
	})
	s.serveController(mux)
	server := &http.Server{Addr: s.cfg.Address, Handler: mux, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
				text, err := own.get(s.ca, identity.Identity{Tenant: health.PluginTenant, Pod: "plugin"})
				if err != nil {
					return nil, err
				}
				cert, err := tls.X509KeyPair([]byte(text), []byte(text))
				return &cert, err
			}}}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServeTLS("", ""); ctx.Err() == nil {
		return fmt.Errorf("--report-address: %w", err)
	}
	return nil
}
