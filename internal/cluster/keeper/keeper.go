// Package keeper implements the remora-keeper DaemonSet. A keeper hosts the replicas on its node
// that no local pod serves. It runs one child process per tenant (namespace), and serves no volume
// itself:
//
//  1. The keeper acquires the node's lock, which the keeper that it replaces may still hold.
//  2. For each tenant that the node plugin lists, it runs a sidecar that has no mounts and is
//     confined to that tenant's directories (tenant.go, disks.go, sandbox.go).
//  3. It accepts peer connections, and passes each one unread to the process of the tenant that the
//     TLS ClientHello names (route.go).
//  4. It is the only process that holds bucket credentials, and relays requests to the buckets
//     (relay.go, buckets.go) within each tenant's budget (budget.go).
//  5. At shutdown, it waits until every tenant process has a shutdown permit, which means that its
//     volumes keep quorum without this node (shutdown.go).
package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// Config configures a keeper.
type Config struct {
	Node      string
	Root      string           // the data directory, which holds the disk directories
	RunDir    string           // directory for the sockets of the tenant processes
	Address   string           // HOST:PORT at which peers reach the keeper
	Listen    string           // HOST:PORT for /healthz and /metrics
	LeaveWait time.Duration    // maximum wait for shutdown permits
	Command   []string         // command that runs a sidecar
	Env       []string         // environment of the sidecars, in addition to their identity
	Telemetry telemetry.Config // the zero value disables spans
	Logger    *slog.Logger
	// PublicMetrics serves the metrics of tenants without authorization.
	PublicMetrics bool
}

type keeper struct {
	cfg     Config
	secret  []byte
	metrics metrics
	spans   *telemetry.Recorder
	running sync.WaitGroup
	relayed chan net.Conn                    // connections for the bucket relay
	plugin  atomic.Pointer[podsocket.Client] // nil until the keeper holds the node's lock
	disks   atomic.Pointer[[]string]         // see podsocket.View.Disks

	mu      sync.Mutex
	tenants map[string]*tenant
}

// Run runs the keeper until ctx is canceled.
func Run(ctx context.Context, cfg Config) error {
	if host, _, err := net.SplitHostPort(cfg.Address); err != nil || host == "" || cfg.Node == "" {
		return fmt.Errorf("--node %q, --address %q: want the node's name, and HOST:PORT at which other nodes reach "+
			"this pod; the DaemonSet sets NODE_NAME and POD_IP for them", cfg.Node, cfg.Address)
	}
	k := &keeper{cfg: cfg, metrics: newMetrics(), tenants: map[string]*tenant{}, relayed: make(chan net.Conn)}
	var flush func()
	k.spans, flush = telemetry.Open(cfg.Telemetry, k.metrics.registry)
	defer flush()
	defer k.running.Wait()
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	for address, serve := range map[string]func(net.Listener){cfg.Address: k.route, cfg.Listen: k.serveHTTP} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		defer l.Close()
		k.running.Go(func() { serve(l) })
	}
	lock := k.acquireNodeLock(ctx)
	if lock == nil {
		return nil
	}
	defer lock.Close()
	cfg.Logger.Info("keeper started", "node", cfg.Node, "address", cfg.Address)
	plugin := podsocket.Client{Socket: filepath.Join(cfg.Root, podsocket.KeeperSocket),
		Keeper: podsocket.Keeper{Token: podsocket.KeeperToken(k.secret, ""), Address: cfg.Address,
			DiskFormat: diskdir.NewestFormat},
		Waiting: func(err error) { cfg.Logger.Warn("waiting for the node plugin", "err", err) }}
	k.plugin.Store(&plugin)
	var following sync.WaitGroup
	k.running.Go(func() { k.serveRelay(life, plugin) })
	following.Go(func() { k.follow(life, plugin) })
	for backoff.Sleep(ctx, health.Every) {
		limited, cancel := context.WithTimeout(ctx, health.Every)
		// Send a heartbeat. Errors are ignored because follow already logs an unavailable plugin.
		_ = plugin.Report(limited, health.Process{})
		cancel()
	}
	k.awaitShutdownPermit(life)
	end()
	following.Wait()
	return nil
}

// acquireNodeLock reads the keeper secret and locks its file, which doubles as the node's lock. It
// returns nil if ctx is canceled first.
func (k *keeper) acquireNodeLock(ctx context.Context) *os.File {
	for lastErr := ""; ; {
		f, err := os.Open(filepath.Join(k.cfg.Root, podsocket.KeeperSecret))
		if err == nil {
			k.secret, err = io.ReadAll(f)
			if err = errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)); err == nil {
				return f
			}
			f.Close()
		}
		if err.Error() != lastErr {
			lastErr = err.Error()
			k.cfg.Logger.Info("waiting for the node plugin's first start, or for the previous keeper to exit", "err", err)
		}
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// follow runs a process for each tenant that the node plugin lists. It returns after ctx is
// canceled and all processes have exited.
func (k *keeper) follow(ctx context.Context, plugin podsocket.Client) {
	var processes sync.WaitGroup
	defer processes.Wait()
	for version := ""; ctx.Err() == nil; {
		view, err := plugin.Watch(ctx, version)
		if err != nil {
			backoff.Sleep(ctx, time.Second)
			continue
		}
		version = view.Version
		k.disks.Store(&view.Disks)
		k.mu.Lock()
		for name, t := range k.tenants {
			if !slices.Contains(view.Tenants, name) {
				t.stop()
				delete(k.tenants, name)
			}
		}
		for _, name := range view.Tenants {
			if k.tenants[name] == nil {
				t, life := newTenant(ctx, k, name)
				k.tenants[name] = t
				processes.Go(func() { t.run(life) })
			}
		}
		k.mu.Unlock()
	}
}

func (k *keeper) all() []*tenant {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.tenants))
}
