// Package controllerapi is the HTTPS server through which the controller reaches a node plugin. It
// serves the node's health report (volume/health/FORMAT.md), and accepts snapshot requests and requests
// for bucket access (internal/snapshotapi/FORMAT.md).
package controllerapi

import (
	"context"
	"crypto/hmac"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/certificates"
	"github.com/remora-storage/remora/internal/cluster/node/internal/mailbox"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// Config configures the server. All fields but Trace are required.
type Config struct {
	Address string // HOST:PORT
	CA      *identity.CA
	Read    kube.ReadFunc
	Health  func() health.Node
	// Forward delivers a snapshot request, and waits for the response.
	Forward func(context.Context, mailbox.Recipient, snapshotapi.Route) (podsocket.Response, error)
	// RelayAccess returns the controller's credentials for a tenant's objects.
	RelayAccess func(tenant string) (identity.Access, error)
	Trace       *telemetry.Recorder
	Logger      *slog.Logger
}

// Serve serves Handler over TLS, with a certificate from the node's CA, until ctx is canceled.
func Serve(ctx context.Context, cfg Config) error {
	var own certificates.Cache
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		text, err := own.Get(cfg.CA, identity.Identity{Tenant: health.PluginTenant, Pod: "plugin"})
		if err != nil {
			return nil, err
		}
		cert, err := tls.X509KeyPair([]byte(text), []byte(text))
		return &cert, err
	}
	server := &http.Server{Addr: cfg.Address, Handler: Handler(cfg), ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		ErrorLog:  slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: certificate}}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	var forwarded sync.WaitGroup
	forwarded.Go(func() { serveOnLoopback(server, cfg.Logger) })
	err := server.ListenAndServeTLS("", "")
	_ = server.Close()
	forwarded.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("--report-address: %w", err)
}

// serveOnLoopback serves port-forwards, through which `kubectl remora` reads health reports if the API
// server cannot reach pods. A port-forward connects to localhost instead of the pod's address.
func serveOnLoopback(server *http.Server, log *slog.Logger) {
	address, err := netip.ParseAddrPort(server.Addr)
	if err != nil || address.Addr().IsLoopback() || address.Addr().IsUnspecified() {
		return
	}
	l, err := net.Listen("tcp", netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), address.Port()).String())
	if err != nil {
		log.Warn("cannot serve health reports to port-forwards", "err", err)
		return
	}
	defer l.Close()
	_ = server.ServeTLS(l, "", "") // always fails once the server is closed
}

// Handler returns the routes. All but the health report require the controller's token.
func Handler(cfg Config) http.Handler {
	token := &controllerToken{api: cfg.Read}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+health.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(cfg.Health()) // fails only if the client has disconnected
	})
	mux.Handle(health.SidecarPath, guarded(token, cfg.forward))
	mux.Handle(health.RelayPath, guarded(token, func(req *http.Request) (identity.Access, error) {
		return cfg.RelayAccess(req.FormValue("tenant"))
	}))
	return mux
}

func (cfg Config) forward(req *http.Request) (podsocket.Response, error) {
	ctx, span := cfg.Trace.Serve(req.Context(), req.Header.Get(telemetry.TraceparentHeader), "node.forward")
	to := mailbox.Recipient{Pod: req.FormValue("pod")}
	if to.Pod == "" {
		to.Tenant, to.Volume = req.FormValue("tenant"), req.FormValue("volume")
	}
	response, err := cfg.Forward(ctx, to, snapshotapi.Route{Method: req.FormValue("method"), Path: req.FormValue("path")})
	telemetry.End(span, err)
	return response, err
}

// guarded returns a handler that responds to the controller with the result of serve as JSON.
func guarded[T any](token *controllerToken, serve func(*http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if !token.matches(req) {
			http.Error(w, "invalid controller token", http.StatusForbidden)
			return
		}
		result, err := serve(req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
	}
}

// controllerToken caches the controller's token. The token is reread hourly and after a mismatch,
// but at most once a second, so that unauthorized clients cannot overload the API server.
type controllerToken struct {
	api kube.ReadFunc

	mu    sync.Mutex
	value []byte
	read  time.Time
}

func (t *controllerToken) matches(req *http.Request) bool {
	shown := []byte(strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer "))
	t.mu.Lock()
	defer t.mu.Unlock()
	if age := time.Since(t.read); age > time.Hour || age > time.Second && !hmac.Equal(shown, t.value) {
		data, err := t.api.Secret(context.WithoutCancel(req.Context()), v1alpha1.KeysNamespace, health.TokenSecret)
		t.read = time.Now()
		if err == nil {
			t.value = data[health.TokenField]
		}
	}
	return len(shown) > 0 && hmac.Equal(shown, t.value)
}
