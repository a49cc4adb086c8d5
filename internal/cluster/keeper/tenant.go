package keeper

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// TokenVariable is the environment variable with the token by which a tenant's process
// authenticates to the node plugin. A sidecar that finds it set was started by a keeper.
const TokenVariable = "REMORA_KEEPER_TOKEN"

// stopTimeout is how long a tenant's process may take to close its replicas.
const stopTimeout = 20 * time.Second

// tenant supervises the process of one namespace, and restarts it whenever it exits.
type tenant struct {
	k     *keeper
	name  string
	dir   string // holds the process's socket; the name is random to hide it from other tenants
	stop  context.CancelFunc
	peers atomic.Pointer[net.UnixConn] // passes peer connections to the process
}

func newTenant(ctx context.Context, k *keeper, name string) (*tenant, context.Context) {
	ctx, stop := context.WithCancel(ctx)
	return &tenant{k: k, name: name, dir: filepath.Join(k.cfg.RunDir, rand.Text()), stop: stop}, ctx
}

func (t *tenant) socket() string { return filepath.Join(t.dir, "sidecar.sock") }

func (t *tenant) run(ctx context.Context) {
	retry := backoff.Exponential{First: 50 * time.Millisecond, Max: 10 * time.Second}
	defer os.RemoveAll(t.dir)
	for {
		began := time.Now()
		err := t.runOnce(ctx)
		if time.Since(began) > retry.Max {
			retry.Reset()
		}
		if ctx.Err() != nil {
			return
		} else if errors.Is(err, errNewDisk) {
			t.k.cfg.Logger.Info("restarting a tenant process for a new disk", "namespace", t.name)
		} else {
			t.k.metrics.restarts.Inc()
			t.k.cfg.Logger.Warn("tenant process exited, restarting", "namespace", t.name, "err", err)
		}
		retry.Wait(ctx)
	}
}

func (t *tenant) runOnce(ctx context.Context) error {
	if err := os.MkdirAll(t.dir, 0o700); err != nil {
		return err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	t.peers.Store(ours)
	cfg, dirs := &t.k.cfg, t.directories()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	watching.Go(func() { stop(t.awaitNewDisk(ctx, dirs)) })
	plugin := "unix:" + filepath.Join(cfg.Root, podsocket.KeeperSocket)
	cmd := exec.CommandContext(ctx, cfg.Command[0], slices.Concat(cfg.Command[1:], []string{"--mode=node", "--keeper",
		"--disks=" + filepath.Join(cfg.Root, t.name), "--authority=" + plugin, "--keys=" + plugin,
		"--listen=unix:" + t.socket()})...)
	cmd.Env = slices.Concat(tenantEnvironment(cfg.Env), []string{"POD_NAME=keeper", "POD_UID=keeper-" + cfg.Node,
		"POD_NAMESPACE=" + t.name, DisksVariable + "=" + strings.Join(slices.Collect(maps.Keys(dirs)), ":"),
		"NODE_NAME=" + cfg.Node, TokenVariable + "=" + podsocket.KeeperToken(t.k.secret, t.name)})
	cmd.Stderr, cmd.ExtraFiles, cmd.WaitDelay = os.Stderr, []*os.File{theirs}, stopTimeout
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	err = cmd.Run()
	return cmp.Or(context.Cause(ctx), err)
}

// tenantCall is a request that a tenant's process serves on its socket. Its value is the route.
type tenantCall string

const (
	acquirePermit tenantCall = "POST /leave"
	returnPermit  tenantCall = "DELETE /leave"
	scrapeMetrics tenantCall = "GET /metrics"
)

// request sends a request to the tenant's process, and returns the response body.
func (t *tenant) request(ctx context.Context, call tenantCall) ([]byte, error) {
	method, path, _ := strings.Cut(string(call), " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://sidecar"+path, nil)
	if err != nil {
		return nil, err
	}
	over := http.Transport{DisableKeepAlives: true, DisableCompression: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return holder.Dial(ctx, t.socket()) }}
	res, err := over.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("namespace %s: %s", t.name, bytes.TrimSpace(body))
	}
	return body, err
}
