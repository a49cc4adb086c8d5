// Package keeper is the process of the DaemonSet remora-keeper. It serves no volume itself:
//
//  1. It waits for the node's lock, which a keeper that it replaces still has.
//  2. It runs a sidecar without volumes of its own for each tenant that the node plugin names, shut into that
//     tenant's folder (tenant.go, sandbox.go).
//  3. It listens for peers, and hands each connection to the process of the tenant that its TLS hello names,
//     unread (route.go).
//  4. It alone has the credentials of buckets, and relays requests there (relay.go, buckets.go).
//  5. Told to end, it does so when all of them have been given leave.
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
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/volume/health"
)

// Config of a keeper.
type Config struct {
	Node      string
	Root      string        // of the disk directories
	RunDir    string        // for the sockets of the tenants' processes
	Address   string        // HOST:PORT at which peers reach it
	Listen    string        // HOST:PORT of /healthz and /metrics
	LeaveWait time.Duration // how long it waits for leave before it ends all the same
	Command   []string      // that runs a sidecar
	Env       []string      // of the sidecars, beside who they are
	Logger    *slog.Logger
}

type keeper struct {
	cfg     Config
	secret  []byte
	metrics metrics
	running sync.WaitGroup
	relayed chan net.Conn // connections to the relay

	mu      sync.Mutex
	tenants map[string]*tenant
}

// Run keeps the node's copies until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if host, _, err := net.SplitHostPort(cfg.Address); err != nil || host == "" || cfg.Node == "" {
		return fmt.Errorf("--node %q, --address %q: want the node's name, and HOST:PORT at which other nodes reach "+
			"this pod; the DaemonSet sets NODE_NAME and POD_IP for them", cfg.Node, cfg.Address)
	}
	k := &keeper{cfg: cfg, metrics: newMetrics(), tenants: map[string]*tenant{}, relayed: make(chan net.Conn)}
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
	plugin := authority.Node{Socket: filepath.Join(cfg.Root, authority.KeeperSocket),
		Keeper:  authority.Keeper{Token: authority.KeeperToken(k.secret, ""), Address: cfg.Address},
		Waiting: func(err error) { cfg.Logger.Warn("waiting for the node plugin", "err", err) }}
	var following sync.WaitGroup
	k.running.Go(func() { k.serveRelay(life, plugin) })
	following.Go(func() { k.follow(life, plugin) })
	for pause(ctx, health.Every) {
		limited, cancel := context.WithTimeout(ctx, health.Every)
		_ = plugin.Report(limited, health.Process{}) // a sign of life; follow tells of a plugin that is away
		cancel()
	}
	k.awaitShutdownPermit(life)
	end()
	following.Wait()
	return nil
}

// pause is false when ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// awaitTurn reads the secret, whose file is the node's lock, too; nil when ctx ends first.
func (k *keeper) acquireNodeLock(ctx context.Context) *os.File {
	for lastErr := ""; ; {
		f, err := os.Open(filepath.Join(k.cfg.Root, authority.KeeperSecret))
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
		if !pause(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// follow runs the processes that the plugin asks for, and returns when all have ended with ctx.
func (k *keeper) follow(ctx context.Context, plugin authority.Node) {
	var processes sync.WaitGroup
	defer processes.Wait()
	for version := ""; ctx.Err() == nil; {
		view, err := plugin.Watch(ctx, version)
		if err != nil {
			pause(ctx, time.Second)
			continue
		}
		version = view.Version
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
