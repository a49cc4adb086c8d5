package admission

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"golang.org/x/sync/errgroup"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/certwatcher"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/cluster"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// URL paths of the admission server. They must match the webhook configurations.
const (
	PathMutatePods        = "/mutate-pods"
	PathMesh              = "/mesh"
	PathValidatePods      = "/validate-pods"
	PathMutateWorkloads   = "/mutate-workloads"
	PathMutateStrategy    = "/mutate-strategy"
	PathValidateWorkloads = "/validate-workloads"
	PathValidateObjects   = "/validate-objects"
	PathMutateEvictions   = "/mutate-evictions"
)

// Run serves admission requests until ctx is done, and then for another Config.Drain.
func Run(ctx context.Context, cfg Config) error {
	s, err := newServer(cfg)
	if err != nil {
		return err
	}
	return s.run(ctx)
}

func newServer(cfg Config) (*server, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Telemetry.Service, cfg.Telemetry.Logger = cmp.Or(cfg.Telemetry.Service, "remora-webhook"), cfg.Logger
	spans, err := telemetry.New(cfg.Telemetry)
	if err != nil {
		return nil, err
	}
	k, err := newCluster(cfg)
	if err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	owners, err := newReader(k)
	if err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	return &server{cfg: cfg, spans: spans, cluster: k, owners: owners, drain: newDrain(), after: time.After, listen: net.Listen}, nil
}

// newCluster creates the API server clients: a cache for classes and Volumes, and a direct client
// for rare lookups.
func newCluster(cfg Config) (cluster.Cluster, error) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{corev1.AddToScheme, appsv1.AddToScheme, batchv1.AddToScheme,
		storagev1.AddToScheme, admissionregistrationv1.AddToScheme, snapv1.AddToScheme, groupv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			return nil, err
		}
	}
	kubernetes := rest.CopyConfig(cfg.Kubernetes)
	// Disable client-side rate limiting, which could make admission requests time out.
	kubernetes.QPS = -1
	return cluster.New(kubernetes, func(o *cluster.Options) {
		o.Scheme = scheme
		o.Logger = logr.FromSlogHandler(cfg.Logger.Handler())
		o.Cache.DefaultTransform = cache.TransformStripManagedFields()
	})
}

// server holds the state of one call of Run.
type server struct {
	cfg     Config
	spans   *telemetry.Recorder
	cluster cluster.Cluster
	owners  spec.Reader
	drain   drain
	serving atomic.Bool
	// after is time.After. Tests replace it.
	after func(time.Duration) <-chan time.Time
	// listen is net.Listen. Tests replace it.
	listen func(network, address string) (net.Listener, error)
}

func (s *server) run(ctx context.Context) error {
	// The inner context outlives ctx by the drain period.
	inner, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	group, inner := errgroup.WithContext(inner)
	group.Go(func() error { return s.cluster.Start(inner) })
	group.Go(func() error {
		select {
		case <-ctx.Done():
		case <-inner.Done():
			return nil
		}
		s.drain.run(inner, s.cfg.Drain, s.after)
		stop()
		return nil
	})
	group.Go(func() error {
		if err := s.serve(inner, group); err != nil && inner.Err() == nil {
			return err
		}
		return nil
	})
	err := group.Wait()
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	flush, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return errors.Join(err, s.spans.Close(flush))
}

// serve starts the listeners. Health endpoints are served immediately, and admission requests once
// the cache has synced.
func (s *server) serve(ctx context.Context, group *errgroup.Group) error {
	if err := s.plain(ctx, group); err != nil {
		return err
	}
	if err := s.syncCache(ctx); err != nil {
		return fmt.Errorf("webhook: read classes and volumes: %w (are the Remora CRDs installed?)", err)
	}
	var err error
	if s.cfg.Inject.PlatformUser, err = platformUser(ctx, s.owners, s.cfg.User); err != nil {
		return fmt.Errorf("webhook: detect OpenShift: %w", err)
	}
	certificate, err := s.certificate(ctx, group)
	if err != nil {
		return fmt.Errorf("webhook: certificate: %w", err)
	}
	l := s.cfg.Listener
	if l == nil {
		if l, err = s.listen("tcp", s.cfg.Listen); err != nil {
			return fmt.Errorf("webhook: %w", err)
		}
	}
	h := &http.Server{
		Handler:           s.drain.endConnections(s.mux()),
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: certificate},
	}
	s.start(ctx, group, h, func() error { return h.ServeTLS(l, "", "") })
	group.Go(func() error { s.drain.closeIdle(ctx, h); return nil })
	s.serving.Store(true)
	s.cfg.Logger.Info("serving admissions", "address", l.Addr().String(), "mode", string(s.cfg.Mode), "revision", s.cfg.Inject.Revision, "platformUser", s.cfg.Inject.PlatformUser)
	return nil
}

// start runs an HTTP server until ctx is done, and then shuts it down gracefully.
func (s *server) start(ctx context.Context, group *errgroup.Group, h *http.Server, serve func() error) {
	group.Go(func() error {
		if err := serve(); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		return h.Shutdown(end)
	})
}

// syncCache starts the informers for classes and Volumes and waits for them to sync.
func (s *server) syncCache(ctx context.Context) error {
	for _, o := range []client.Object{newClass(), &v1alpha1.VolumeObject{}} {
		if _, err := s.cluster.GetCache().GetInformer(ctx, o); err != nil {
			return err
		}
	}
	if !s.cluster.GetCache().WaitForCacheSync(ctx) {
		return errors.New("the informer cache did not sync")
	}
	return nil
}

// certificate starts the configured certificate source and returns its GetCertificate callback.
func (s *server) certificate(ctx context.Context, group *errgroup.Group) (func(*tls.ClientHelloInfo) (*tls.Certificate, error), error) {
	if s.cfg.TLSDir != "" {
		w, err := certwatcher.New(filepath.Join(s.cfg.TLSDir, corev1.TLSCertKey), filepath.Join(s.cfg.TLSDir, corev1.TLSPrivateKeyKey))
		if err != nil {
			return nil, err
		}
		every := s.cfg.Reload
		if every == 0 {
			every = 5 * time.Second
		}
		w.WithWatchInterval(every)
		group.Go(func() error { return w.Start(ctx) })
		return w.GetCertificate, nil
	}
	direct, err := client.New(s.cluster.GetConfig(), client.Options{Scheme: s.cluster.GetScheme(), Mapper: s.cluster.GetRESTMapper(), HTTPClient: s.cluster.GetHTTPClient()})
	if err != nil {
		return nil, err
	}
	own := &selfSigned{SelfSigned: s.cfg.SelfSigned, client: direct, log: s.cfg.Logger}
	if _, err := own.certificate(ctx); err != nil {
		return nil, fmt.Errorf("secret %s/%s: %w", own.Namespace, own.Secret, err)
	}
	group.Go(func() error { own.run(ctx); return nil })
	return own.GetCertificate, nil
}

// mux returns the admission handlers. They accept bodies of up to 7 MiB, enough for the old and new
// version of a maximum-size object.
func (s *server) mux() http.Handler {
	c := &classes{cached: s.cluster.GetCache(), live: s.cluster.GetAPIReader()}
	may := permits{mode: s.cfg.Mode, live: s.cluster.GetAPIReader()}
	p := &pods{mode: s.cfg.Mode, config: s.cfg.Inject, classes: c, permits: may, places: placement{volumes: s.cluster.GetCache(), live: s.cluster.GetAPIReader(), owners: spec.Owners{API: s.owners}}, events: s.cluster.GetEventRecorder("remora.dev/webhook")}
	p.selinuxLevels = s.cfg.SELinuxLevels
	w := &workloads{mode: s.cfg.Mode, config: s.cfg.Inject, classes: c, permits: may, live: s.cluster.GetAPIReader()}
	return handlers(newObserver(s.spans), p, w)
}

func handlers(o *observer, p *pods, w *workloads) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(PathMutatePods, o.webhook("admission.mutate_pods", PathMutatePods, p.mutate))
	mux.Handle(PathMesh, o.webhook("admission.mesh", PathMesh, p.excludeFromMesh))
	mux.Handle(PathValidatePods, o.webhook("admission.validate_pods", PathValidatePods, p.validate))
	mux.Handle(PathMutateWorkloads, o.webhook("admission.mutate_workloads", PathMutateWorkloads, w.mutate))
	mux.Handle(PathMutateStrategy, o.webhook("admission.mutate_strategy", PathMutateStrategy, strategies{w.mode, w.live}.mutate))
	mux.Handle(PathValidateWorkloads, o.webhook("admission.validate_workloads", PathValidateWorkloads, w.validate))
	mux.Handle(PathValidateObjects, o.webhook("admission.validate_objects", PathValidateObjects, updates{w.classes, w.mode}.validate))
	mux.Handle(PathMutateEvictions, o.webhook("admission.mutate_evictions", PathMutateEvictions, evictions{w.live}.mutate))
	return mux
}

// plain starts the plain HTTP servers for health and metrics.
func (s *server) plain(ctx context.Context, group *errgroup.Group) error {
	muxes := map[string]*http.ServeMux{}
	at := func(address string) *http.ServeMux {
		if muxes[address] == nil {
			muxes[address] = http.NewServeMux()
		}
		return muxes[address]
	}
	if s.cfg.Health != "" {
		at(s.cfg.Health).HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
		at(s.cfg.Health).HandleFunc("/readyz", s.readyz)
	}
	if s.cfg.Metrics != "" {
		at(s.cfg.Metrics).Handle("/metrics", s.spans.Handler())
	}
	for address, mux := range muxes {
		l, err := s.listen("tcp", address)
		if err != nil {
			return fmt.Errorf("webhook: %w", err)
		}
		h := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
		s.start(ctx, group, h, func() error { return h.Serve(l) })
	}
	return nil
}

// readyz reports ready from when the server can handle admission requests until shutdown is
// requested.
func (s *server) readyz(w http.ResponseWriter, _ *http.Request) {
	switch {
	case s.drain.hasBegun():
		http.Error(w, "draining", http.StatusServiceUnavailable)
	case !s.serving.Load():
		http.Error(w, "reading classes and volumes", http.StatusServiceUnavailable)
	default:
		fmt.Fprintln(w, "ok")
	}
}
