package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/dir"
)

// Config configures Run.
type Config struct {
	Dir         string
	Bucket      string // the name of the bucket in URLs
	Credentials Credentials
	Listen      string // HOST:PORT of the S3 API
	// CertFile and KeyFile hold the TLS certificate in PEM. If they are empty, the server uses HTTP.
	CertFile, KeyFile string
	MetricsListen     string // HOST:PORT of /metrics and /healthz; empty means none

	Telemetry telemetry.Config
	Logger    *slog.Logger
}

// shutdownTimeout is how long requests may continue after the context has ended.
const shutdownTimeout = 10 * time.Second

// Run serves a directory until ctx ends, a sync fails or the mount is lost.
func Run(ctx context.Context, cfg Config) error {
	store, err := dir.Open(disk.OS, cfg.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }() // only releases the lock
	recorder, stop := telemetry.Open(cfg.Telemetry, nil)
	defer stop()
	m := newMetrics(store)
	recorder.Registry().MustRegister(m.collectors()...)
	handler := &Handler{Store: store, Bucket: cfg.Bucket, Credentials: cfg.Credentials, Observe: m.observer(recorder, cfg.Logger)}

	status := http.NewServeMux()
	status.Handle("GET /metrics", recorder.Handler())
	status.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	ended := make(chan error, 2)
	var serving sync.WaitGroup
	defer serving.Wait()
	for _, site := range []struct {
		address, certFile string
		handler           http.Handler
	}{{cfg.Listen, cfg.CertFile, handler}, {cfg.MetricsListen, "", status}} {
		if site.address == "" {
			continue
		}
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", site.address)
		if err != nil {
			return err
		}
		s := &http.Server{Handler: site.handler, ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute,
			ErrorLog: slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug)}
		defer shutDown(ctx, s)
		serving.Go(func() {
			if site.certFile == "" {
				ended <- s.Serve(l)
			} else {
				ended <- s.ServeTLS(l, site.certFile, cfg.KeyFile)
			}
		})
	}
	cfg.Logger.Info("serving the bucket", "dir", cfg.Dir, "bucket", cfg.Bucket, "address", cfg.Listen)
	select {
	case <-ctx.Done():
		return nil
	case <-store.Failed():
		return store.Err()
	case err := <-ended:
		return err
	}
}

func shutDown(ctx context.Context, s *http.Server) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if s.Shutdown(ctx) != nil {
		_ = s.Close() // clients retry the requests that this aborts
	}
}
