package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/internal/cluster/internal/scrapeauth"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/pvc"
)

// node is a running node plugin. It implements the CSI Node service, manages the pods' mounts and
// sockets, and owns the plugin's other components.
type node struct {
	csi.UnimplementedNodeServer

	cfg         Config
	ctx         context.Context // bounds the pod sockets, which outlive the kubelet's calls
	kubeletPods string          // Held.KubeletPods, in privileged mode
	background  sync.WaitGroup
	failed      chan error
	// sidecarExited wakes watch, so that a handover begins at once.
	sidecarExited chan struct{}
	// podRemoved wakes releaseDisks.
	podRemoved chan struct{}

	metrics   *metrics
	spans     *telemetry.Recorder // may be nil
	events    *eventRecorder
	pods      *podTable
	space     *spaceMonitor
	disks     *diskDirs
	admitter  *admitter
	deleter   *replicaDeleter
	registrar *registrar
	replicas  *replicas.Service // nil without Config.Cluster
}

func newNode(ctx context.Context, cfg Config) *node {
	n := &node{cfg: cfg, ctx: ctx, failed: make(chan error, 4), sidecarExited: make(chan struct{}, 1),
		podRemoved: make(chan struct{}, 1)}
	n.pods = &podTable{byUID: map[string]*pod{}}
	n.space = &spaceMonitor{cfg: &n.cfg}
	n.metrics = newMetrics(n.pods, n.space)
	n.events = newEventRecorder(&n.cfg, n.metrics)
	n.disks = &diskDirs{cfg: &n.cfg, metrics: n.metrics, spare: map[spareKey][]string{}, made: map[string]bool{}}
	n.disks.data = datadisk.New(datadisk.Config{Root: cfg.Root, Disks: cfg.disks, Overcommit: cfg.Overcommit,
		TenantPercent: cfg.DiskShare, KubeletDir: n.space.nodefs(), Logger: cfg.Logger,
		Volatile: func(path string) bool {
			kind, _ := host.KindOf(path) // diskLimitations logs the error
			return kind.Volatile && cfg.RefuseVolatile
		},
		Changed: func() { n.replicas.Reassign() }, // only the Service runs the Set
		Measure: func(path string) (datadisk.Space, error) {
			r, err := n.space.measureAt(path)
			return datadisk.Space{Total: r.Total, Free: r.Free, Keep: r.keep}, err
		}})
	n.metrics.registry.MustRegister(diskMetrics{n.disks})
	n.admitter = &admitter{cfg: &n.cfg, events: n.events, disks: n.disks, pods: n.pods, quit: make(chan struct{})}
	n.deleter = &replicaDeleter{cfg: &n.cfg, events: n.events, disks: n.disks, pods: n.pods}
	n.registrar = newRegistrar(&n.cfg, Driver)
	return n
}

// Run runs the node plugin until ctx is canceled. Mounts stay in place when it returns.
func Run(ctx context.Context, cfg Config) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	for _, dir := range []string{filepath.Join(cfg.pluginDir(), "state"), filepath.Join(cfg.pluginDir(), "pods"), filepath.Dir(cfg.registrySocket(Driver))} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("create the plugin directory (check that the kubelet's directory is mounted): %w", err)
		}
	}
	socketsCtx, stopSockets := context.WithCancel(context.WithoutCancel(ctx))
	defer stopSockets()
	n := newNode(socketsCtx, cfg)
	var flush func()
	n.spans, flush = telemetry.Open(cfg.Telemetry, n.metrics.registry)
	defer flush()
	n.space.loadThresholds()
	if err := n.openInbox(socketsCtx); err != nil {
		return err
	}
	if err := n.openReplicas(); err != nil {
		return err
	}
	n.background.Go(func() { n.watch(socketsCtx) })
	n.background.Go(func() { n.events.run(socketsCtx) })
	deleterCtx, stopDeleter := context.WithCancel(ctx)
	defer stopDeleter()
	n.background.Go(func() { n.deleter.run(deleterCtx) })
	if err := n.recover(); err != nil {
		return err
	}
	if n.replicas != nil {
		n.background.Go(func() { n.releaseDisks(socketsCtx) })
		n.background.Go(func() {
			if err := n.replicas.Run(socketsCtx); err != nil {
				n.fail(err)
			}
		})
	}
	n.space.refreshThresholds(ctx)
	n.background.Go(func() { n.space.run(socketsCtx) })
	err = n.serveKubelet(ctx)
	stopDeleter()
	if err == nil {
		n.linger()
	}
	n.drainDisks()
	stopSockets()
	n.releaseMounts()
	n.background.Wait()
	return err
}

// serveKubelet serves the CSI and registration sockets until ctx is canceled or a component fails.
func (n *node) serveKubelet(ctx context.Context) error {
	stopHTTP, err := n.listenHTTP()
	if err != nil {
		return err
	}
	defer stopHTTP()
	var served sync.WaitGroup
	defer served.Wait()
	serving, stop := context.WithCancel(ctx)
	defer stop()
	defer close(n.admitter.quit)
	if err := errors.Join(n.serveDriver(serving, &served, n.registrar, n),
		n.serveDriver(serving, &served, newRegistrar(&n.cfg, pvc.Driver), claimsDriver{n})); err != nil {
		return err
	}
	n.cfg.Logger.Info("node plugin started", "node", n.cfg.Node, "socket", n.cfg.csiSocket(Driver), "root", n.cfg.Root)
	select {
	case <-ctx.Done():
		return nil
	case err = <-n.failed:
		return err
	}
}

// serveDriver serves and registers one CSI driver in the background, until ctx is canceled.
func (n *node) serveDriver(ctx context.Context, served *sync.WaitGroup, r *registrar, service csi.NodeServer) error {
	server := grpc.NewServer(grpc.UnaryInterceptor(n.observe))
	csi.RegisterIdentityServer(server, &identityServer{cfg: &n.cfg, driver: r.driver})
	csi.RegisterNodeServer(server, service)
	l, err := holder.Listen(n.cfg.csiSocket(r.driver))
	if err != nil {
		return err
	}
	served.Go(func() {
		if err := server.Serve(l); err != nil && ctx.Err() == nil {
			n.fail(err)
		}
	})
	// Register only now, because the kubelet calls the driver as soon as it sees the registration
	// socket.
	served.Go(func() {
		if err := r.run(ctx); err != nil {
			n.fail(err)
		}
		<-ctx.Done()
		server.GracefulStop() // the API server's request timeouts bound the calls in progress
	})
	return nil
}

func (n *node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// linger briefly waits for sidecars that are restarting. The plugin holds the last descriptor of
// their FUSE connections, which would close if the plugin exited.
func (n *node) linger() {
	deadline := time.Now().Add(n.cfg.Linger)
	for n.pods.unserved(n.cfg.HangBudget) > 0 && time.Now().Before(deadline) {
		time.Sleep(20 * time.Millisecond)
	}
	if left := n.pods.unserved(n.cfg.HangBudget); left > 0 {
		n.cfg.Logger.Error("stopping while some mounts have no sidecar; their FUSE connections will close", "mounts", left)
	}
}

// releaseMounts closes the pods' sockets and the plugin's descriptors. The mounts stay in place for
// the next plugin.
func (n *node) releaseMounts() {
	for _, p := range n.pods.allPods() {
		p.mu.Lock()
		if p.stop != nil {
			p.stop()
			p.served.Wait()
		}
		for _, m := range p.mounts {
			m.mount.Release()
		}
		p.mu.Unlock()
	}
}

// observe records the duration of each CSI call, and gives every error a gRPC code.
func (n *node) observe(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	start := time.Now()
	res, err := handler(ctx, req)
	if err != nil && status.Code(err) == codes.Unknown {
		err = status.Error(codes.Unavailable, err.Error())
	}
	n.metrics.calls.WithLabelValues(path.Base(info.FullMethod), status.Code(err).String()).Observe(time.Since(start).Seconds())
	if err != nil {
		n.cfg.Logger.Warn("CSI call failed", "method", path.Base(info.FullMethod), "err", err)
	}
	return res, err
}

// listenHTTP serves /healthz, /readyz and /metrics until stop is called.
func (n *node) listenHTTP() (stop func(), err error) {
	if n.cfg.Listen == "" {
		return func() {}, nil
	}
	l, err := net.Listen("tcp", n.cfg.Listen)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !n.registrar.registered.Load() {
			why := "the kubelet has not registered the driver yet, or the pod's volumes are not set up yet"
			if refused := n.registrar.refused.Load(); refused != nil {
				why = "the kubelet rejected the driver registration: " + (*refused).Error()
			}
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(n.metrics.registry, promhttp.HandlerOpts{}))
	if n.replicas != nil {
		mux.Handle("GET /metrics/sidecars", scrapeauth.Handler(scrapeauth.Config{Review: n.cfg.Cluster.API.MayScrape, Logger: n.cfg.Logger,
			OnlyTenants: true, Gatherer: func(r *http.Request, _ bool) prometheus.Gatherer { return n.replicas.SidecarMetrics(r.Context()) }}))
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.fail(err)
		}
	}()
	return func() {
		_ = server.Close()
		<-done
	}, nil
}
