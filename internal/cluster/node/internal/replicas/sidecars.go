package replicas

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/remora-storage/remora/internal/cluster/node/internal/mailbox"
	"github.com/remora-storage/remora/internal/cluster/node/internal/scrape"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// apiServersEvery is how often the addresses of the API server are read.
const apiServersEvery = 5 * time.Minute

// readAPIServers updates podsocket.View.APIServers.
func (s *Service) readAPIServers(ctx context.Context) error {
	if time.Since(s.apiServersRead) < apiServersEvery {
		return nil
	}
	var slice discoveryv1.EndpointSlice
	if _, err := s.cfg.Read(ctx, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes", &slice); err != nil {
		return err
	}
	var addresses []string
	for _, e := range slice.Endpoints {
		addresses = append(addresses, e.Addresses...)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.apiServersRead = time.Now(); !slices.Equal(addresses, s.apiServers) {
		s.apiServers = addresses
		s.notifyLocked()
	}
	return nil
}

// SidecarMetrics returns the metrics of the node's sidecars. It requests them over their pods' sockets, so
// that a scraper's token never reaches a tenant.
func (s *Service) SidecarMetrics(ctx context.Context) prometheus.Gatherer {
	var targets []scrape.Target
	for _, p := range s.cfg.Pods.Admitted() {
		if p.HasSidecar {
			targets = append(targets, scrape.Target{Namespace: p.Namespace, Pod: p.Name, UID: p.UID})
		}
	}
	return scrape.Gatherer(ctx, targets, func(ctx context.Context, t scrape.Target) (snapshotapi.Reply, error) {
		response, err := s.mailbox.Send(ctx, mailbox.Recipient{Pod: t.UID}, snapshotapi.Route{Method: http.MethodGet, Path: podsocket.MetricsPath})
		return response.Reply, err
	})
}
