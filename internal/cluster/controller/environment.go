package controller

import (
	"context"
	"time"

	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/volume/health"
)

// Environment replaces the controller's network connections and its pacing, so that a simulation
// can run it. All fields but Keys are required.
type Environment struct {
	Live client.Client
	// NewCache returns a synced cache that applies a transform to each object.
	NewCache func(toolscache.TransformFunc) cache.Cache
	Keys     *volumekey.Service
	// Reports returns the reports of the nodes that respond, by name.
	Reports func(context.Context) map[string]*health.Node
	// Pause returns when the next pass is due, or its context is canceled.
	Pause func(context.Context)
	Connections
}

// Lead runs one session of a controller that is the leader, until it fails or ctx is canceled. It
// performs the actions of a pass one at a time.
func Lead(ctx context.Context, cfg Config, in Environment) error {
	c := &controller{cfg: cfg, live: volumeWriter{in.Live}, keys: in.Keys, metrics: newMetrics(), workers: 1, quiet: map[attempt]time.Time{}}
	if err := c.ensureKeysNamespace(ctx); err != nil {
		return err
	}
	c.identity = delivery.NewIdentity([]byte("simulation"))
	p, err := c.newPasses(ctx, in.NewCache(c.slim), func() {})
	if err != nil {
		return err
	}
	p.leads.Store(true)
	p.reports = givenReports(in.Reports)
	p.pause = func(ctx context.Context, _ time.Duration) { in.Pause(ctx) }
	return p.run(ctx, in.Connections)
}

// givenReports is the reporter of an Environment.
type givenReports func(context.Context) map[string]*health.Node

func (get givenReports) attach(ctx context.Context, s *rules.State) {
	reports := get(ctx)
	for name, n := range s.Nodes {
		n.Report = reports[name]
		s.Nodes[name] = n
	}
}

func (givenReports) asked() bool { return true }
