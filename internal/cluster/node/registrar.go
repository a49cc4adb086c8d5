package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// registrar registers the CSI driver with the kubelet through the plugin registration socket.
type registrar struct {
	registration.UnimplementedRegistrationServer

	cfg        *Config
	driver     string
	registered atomic.Bool           // drives /readyz; Hold sets it once its pod has its volumes
	succeeded  atomic.Bool           // a registration has succeeded since the last rejection
	refused    atomic.Pointer[error] // the kubelet's last rejection
	rejected   chan struct{}         // signaled after each rejection
}

func newRegistrar(cfg *Config, driver string) *registrar {
	return &registrar{cfg: cfg, driver: driver, rejected: make(chan struct{}, 1)}
}

// GetInfo returns the driver's name and socket to the kubelet.
func (r *registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: r.driver, Endpoint: r.cfg.csiSocket(r.driver), SupportedVersions: []string{"1.0.0"}}, nil
}

// NotifyRegistrationStatus receives the result of the registration. After a rejection, the kubelet
// retries only when it sees a new socket, which run creates.
func (r *registrar) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	r.registered.Store(s.GetPluginRegistered())
	if s.GetPluginRegistered() {
		r.succeeded.Store(true)
		r.cfg.Logger.Info("the kubelet has registered the driver", "driver", r.driver)
		return &registration.RegistrationStatusResponse{}, nil
	}
	why := errors.New(s.GetError())
	r.refused.Store(&why)
	select {
	case r.rejected <- struct{}{}:
	default:
	}
	return &registration.RegistrationStatusResponse{}, nil
}

// run serves the registration socket, and recreates it after each rejection: the kubelet may still
// be starting, or the API server may be unavailable. run fails after Config.Registration without a
// success.
func (r *registrar) run(ctx context.Context) error {
	retry, since := backoff.Exponential{First: minBackoff, Max: maxBackoff}, time.Now()
	for {
		err := r.serveOnce(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if r.succeeded.Swap(false) {
			retry.Reset()
			since = time.Now()
		}
		why := *r.refused.Load()
		if time.Since(since) > r.cfg.Registration {
			return fmt.Errorf("the kubelet has not registered the driver for %v (--registration): %w", r.cfg.Registration, why)
		}
		r.cfg.Logger.Warn("the kubelet rejected the driver registration, retrying",
			"limit", r.cfg.Registration, "err", why)
		if !retry.Wait(ctx) {
			return nil
		}
	}
}

// serveOnce serves one registration socket until the kubelet rejects the driver or ctx is canceled.
func (r *registrar) serveOnce(ctx context.Context) error {
	l, err := holder.Listen(r.cfg.registrySocket(r.driver))
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	registration.RegisterRegistrationServer(server, r)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	case <-r.rejected:
	}
	server.GracefulStop()
	return <-ended
}
