// Package controllerapi is the HTTPS server through which the controller reaches a node plugin. It
// serves the node's health report (volume/health/FORMAT.md), and accepts snapshot requests and requests
// for bucket access (internal/snapshotapi/FORMAT.md).
package controllerapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/cluster/node/internal/certificates"
	"github.com/remora-storage/remora/internal/cluster/node/internal/mailbox"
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
	// IsController reports whether a client certificate is the controller's.
	IsController func(*x509.Certificate) bool
	Health       func() health.Node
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
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: certificate, ClientAuth: tls.RequestClientCert}}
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

// Handler returns the routes. All but the health report require the controller's certificate.
func Handler(cfg Config) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+health.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(cfg.Health()) // fails only if the client has disconnected
	})
	mux.Handle(health.SidecarPath, guarded(cfg, cfg.forward))
	mux.Handle(health.RelayPath, guarded(cfg, func(req *http.Request) (identity.Access, error) {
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
func guarded[T any](cfg Config, serve func(*http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.TLS == nil || len(req.TLS.PeerCertificates) == 0 || !cfg.IsController(req.TLS.PeerCertificates[0]) {
			http.Error(w, "the request lacks the controller's client certificate", http.StatusForbidden)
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
