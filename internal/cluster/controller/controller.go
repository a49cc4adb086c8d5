// Package controller implements `remora controller`. In each pass it reads the cluster's state
// (observe.go) and the nodes' health reports (reports.go), lets packages rules and claims decide
// on actions, and performs them (act.go). Slow work, such as snapshots, reverts and promotions, runs
// beside the passes (reconcilers.go).
//
// Both controller pods observe the cluster, so that after a takeover the other pod already knows how
// long a node has been unresponsive. Only the holder of the leader election Lease acts. After an
// API server outage, the controller discards all state and reads it again, because no node could
// renew its Lease during the outage. It does the same after a restore of etcd (election.go). Volume
// I/O never waits for the controller.
package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/tenants"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/settings"
	"github.com/remora-storage/remora/internal/cluster/controller/snapshots"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// Config configures a controller.
type Config struct {
	rules.Config
	REST      *rest.Config
	Namespace string // the namespace in which Remora is installed
	Pod       string // name of this controller's pod
	Listen    string // HOST:PORT for /healthz and /metrics; empty disables them
	Telemetry telemetry.Config
	Logger    *slog.Logger

	Budgets    budget.Defaults
	Schedules  snapshots.ScheduleLimits
	KeyService volumekey.Config
	// PublicMetrics serves the metrics that name namespaces without authorization.
	PublicMetrics bool
}

func (c *Config) check() error {
	if c.Pod == "" {
		return errors.New("POD_NAME is missing: it identifies this pod in leader election; the Deployment sets it")
	}
	if c.LostAfter < 6*time.Second {
		return fmt.Errorf("--lost-after %v is too short: healthy nodes would be considered lost; allowed: 6s or more, "+
			"and at least twice the time between two renewals of a kubelet's Lease (10s by default)", c.LostAfter)
	}
	if min(c.FailoverEvery, c.ReplaceAfter, c.DrainedAfter, c.GarbageAfter) < 0 {
		return errors.New("--failover-every, --replace-after, --drained-after, --garbage-after: must not be negative")
	}
	if c.Schedules.MinInterval < 0 || c.Schedules.PerNamespace < 0 {
		return errors.New("--min-schedule-interval, --max-schedules: must not be negative")
	}
	return nil
}

const (
	passEvery = 500 * time.Millisecond // a Volume change also triggers a pass
	passPause = 10 * time.Millisecond

	// handOverEvery limits how often the Lease changes hands if both controllers are isolated.
	handOverEvery = time.Minute
)

// ErrIsolated ends the session of a leader that should leave the Lease to the other controller.
var ErrIsolated = errors.New("most node plugins are unreachable from this pod; handing over the leader election Lease")

type controller struct {
	cfg     Config
	live    client.Client
	spans   *telemetry.Recorder
	metrics metrics
	workers int                   // how many actions run concurrently
	quiet   map[attempt]time.Time // time before which each action is not repeated
	// isolation is the last ControllerIsolated event, until its end is recorded. It outlives a
	// session, because an isolated leader ends its session to hand over.
	isolation *attempt

	keys     *volumekey.Service // nil without a key service
	identity delivery.Identity  // read at the start of each session
	slots    slotFinder

	uninstallCheckedAt, attributesMissingAt, handedOverAt time.Time

	settings settings.Checker

	classes    decoded[decodedClass]
	tombstones decoded[volume.Tombstone]
}

// Run runs the controller until ctx is canceled.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := cfg.check(); err != nil {
		return err
	}
	c := &controller{cfg: cfg, metrics: newMetrics().withRuntime(), workers: workers, quiet: map[attempt]time.Time{}}
	c.cfg.REST = rest.CopyConfig(cfg.REST)
	// Disable client-side rate limiting. The number of workers and the API server's priority and
	// fairness limit the load.
	c.cfg.REST.QPS = -1
	live, err := reader.NewClient(c.cfg.REST)
	if err != nil {
		return err
	}
	c.live = volumeWriter{live}
	if c.slots.owners.API, err = newPathReader(c.cfg.REST); err != nil {
		return err
	}
	if c.keys, err = volumekey.New(cfg.KeyService); err != nil {
		return err
	}
	var flush func()
	c.spans, flush = telemetry.Open(cfg.Telemetry, c.metrics.registry)
	defer flush()
	stop, err := c.serveHTTP()
	if err != nil {
		return err
	}
	defer stop()
	for {
		pause := retryPeriod
		if err := c.session(ctx); ctx.Err() == nil {
			cfg.Logger.Warn("restarting the controller's caches and leader election", "err", err)
			if c.metrics.leader.Set(0); errors.Is(err, ErrIsolated) {
				pause = leaseDuration
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

// session runs passes with a fresh cache, until the API server stops responding, etcd is restored or
// leadership is lost.
func (c *controller) session(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if err := c.ensureKeysNamespace(ctx); err != nil {
		return err
	}
	if err := c.loadIdentity(ctx); err != nil {
		return err
	}
	leases, err := c.newLeaseClient()
	if err != nil {
		return err
	}
	lock := watchedLock(ctx, leases, c.cfg.Namespace, c.cfg.Pod, end)
	changed := make(chan struct{}, 1)
	wake := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	cached, err := c.startCache(ctx, &running, wake)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	p, err := c.newPasses(ctx, cached, wake)
	if err != nil {
		return err
	}
	running.Go(func() { end(elect(ctx, lock, &p.leads)) })
	running.Go(func() {
		peers := &access.Client{Live: c.live, Namespace: c.cfg.Namespace, Certificate: c.identity.Certificate,
			State: func() *rules.State { return p.lastLed.Load().State }}
		tenants.Run(ctx, tenants.Config{Live: c.live, Cached: cached, State: p.lastLed.Load, Record: c.recordEvent,
			Bucket: peers.Bucket, Logger: c.cfg.Logger})
	})
	p.reports = &reports{running: &running, log: c.cfg.Logger, polls: map[health.Contact]*poll{}}
	p.pause = func(ctx context.Context, elapsed time.Duration) {
		time.Sleep(max(passPause, min(4*elapsed, passEvery)))
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(passEvery):
		}
	}
	return p.run(ctx, Connections{})
}
