package keeper

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
)

// bucketSource provides certificates and bucket configurations. The node plugin implements it.
type bucketSource interface {
	RelayAccess(context.Context) (identity.Access, error)
	Bucket(ctx context.Context, class string) (podsocket.Bucket, error)
	BucketBudget(ctx context.Context, tenant string) (int64, error)
	UsesClass(ctx context.Context, tenant, class string) (bool, error)
}

// serveRelay forwards bucket requests from this node's pods until ctx is canceled.
func (k *keeper) serveRelay(ctx context.Context, plugin bucketSource) {
	all := &buckets{plugin: plugin, dir: k.cfg.RunDir, lookups: rate.NewLimiter(1, 10)}
	budgets := &bucketBudgets{budgetOf: plugin.BucketBudget}
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 8 << 10,
		ErrorLog: slog.NewLogLogger(k.cfg.Logger.Handler(), slog.LevelDebug),
		Handler: &relay.Server{Open: all.open, Authorize: all.authorize, Admit: budgets.admit, Trace: k.spans,
			BeginWrite: all.beginWrite, Refresh: all.refresh,
			Observe: func(tenant, outcome string) { k.metrics.relayed.WithLabelValues(tenant, outcome).Inc() }}}
	defer server.Close()
	// Serve always returns an error.
	_ = server.Serve(tls.NewListener(routed{k.relayed, ctx.Done()}, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			access, err := plugin.RelayAccess(hello.Context())
			if err != nil {
				return nil, err
			}
			return access.Server()
		}}))
}

// toRelay passes a duplicate of a connection to the bucket relay. The caller closes the original.
func (k *keeper) toRelay(conn *net.TCPConn) (outcome string) {
	f, err := conn.File()
	if err != nil {
		return "process_away"
	}
	defer f.Close()
	second, err := net.FileConn(f)
	if err != nil {
		return "process_away"
	}
	select {
	case k.relayed <- second:
		return "handed_over"
	case <-time.After(helloTimeout):
		second.Close()
		return "process_away"
	}
}

// routed is a net.Listener for the connections that route passes to the relay.
type routed struct {
	conns <-chan net.Conn
	done  <-chan struct{}
}

func (routed) Addr() net.Addr { return &net.TCPAddr{} }
func (routed) Close() error   { return nil }

func (l routed) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}
