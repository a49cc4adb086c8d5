package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// GetPluginInfo names the driver.
func (n *node) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: Driver, VendorVersion: n.cfg.Version}, nil
}

// GetPluginCapabilities says that there is no controller service.
func (n *node) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	return &csi.GetPluginCapabilitiesResponse{}, nil
}

// Probe answers as long as the plugin runs.
func (n *node) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

// NodeGetInfo names the node.
func (n *node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: n.cfg.Node}, nil
}

// NodeGetCapabilities says that there is nothing but publish and unpublish: no staging, and no statistics, for which one would have to
// look at a mount that perhaps nobody serves.
func (n *node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{}, nil
}

// GetInfo tells the kubelet where the driver is.
func (n *node) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: Driver, Endpoint: n.cfg.csiSocket(), SupportedVersions: []string{"1.0.0"}}, nil
}

// NotifyRegistrationStatus learns whether the kubelet has taken the driver. Only a new socket makes it try again (register).
func (n *node) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	n.registered.Store(s.GetPluginRegistered())
	if s.GetPluginRegistered() {
		n.taken.Store(true)
		n.cfg.Logger.Info("the kubelet has registered the driver")
		return &registration.RegistrationStatusResponse{}, nil
	}
	why := errors.New(s.GetError())
	n.refused.Store(&why)
	select {
	case n.again <- struct{}{}:
	default:
	}
	return &registration.RegistrationStatusResponse{}, nil
}

// register shows the kubelet a socket, and a new one whenever it has refused the driver: it may just be starting, or the API server be away.
// After Config.Registration without a success it gives up.
func (n *node) register(ctx context.Context) error {
	pause, since := firstTry, time.Now()
	for {
		err := n.showRegistrar(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if n.taken.Swap(false) {
			pause, since = firstTry, time.Now()
		}
		why := *n.refused.Load()
		if time.Since(since) > n.cfg.Registration {
			return fmt.Errorf("the kubelet has not registered the driver for %v (--registration): %w", n.cfg.Registration, why)
		}
		n.cfg.Logger.Warn("the kubelet does not register the driver: trying again", "pause", pause, "limit", n.cfg.Registration, "err", why)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
			pause = min(2*pause, longestTry)
		}
	}
}

// showRegistrar answers on one socket until the kubelet has refused the driver or ctx ends.
func (n *node) showRegistrar(ctx context.Context) error {
	l, err := holder.Listen(n.cfg.registrySocket())
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	registration.RegisterRegistrationServer(server, n)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	case <-n.again:
	}
	server.GracefulStop()
	return <-ended
}
