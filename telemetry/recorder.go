package telemetry

import (
	"bufio"
	"bytes"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/encoding/protodelim"
)

// Recorder owns the ring, the exporter and the metrics of a process. It is safe for concurrent use.
type Recorder struct {
	throttled atomic.Int32 // see SetThrottled

	now        func() int64
	skew       func() int64 // offset from now to the wall clock
	nodes      func(volume string) map[uint64]string
	workload   string
	ids        *idSource
	ring       *ring       // nil if there is no endpoint
	batch      int         // queue length that wakes the exporter
	exporter   *exporter   // nil if there is no endpoint
	stalls     *stallWatch // nil unless Config.WatchStalls is set
	count      spanCounts
	exportedAt atomic.Int64 // last successful export, in Unix seconds
	registry   *prometheus.Registry
	tracer     trace.Tracer
	sampler    headSampler
	stopPush   func(context.Context) error // nil unless metrics are exported by OTLP

	clients clientNames

	notesMu sync.Mutex
	notes   map[uint64]*note // data of queued Calls, by span ID

	mu      sync.Mutex
	volumes []*VolumeRecorder // append-only; indexed by record.volume
}

// New creates a recorder. If an endpoint is configured, New starts the exporter goroutine, which
// Close stops. An unreachable receiver is not an error, because it may come up later, but a span
// file that cannot be opened is.
func New(cfg Config) (*Recorder, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	ids, err := newIDSource(cfg.Rand)
	if err != nil {
		return nil, err
	}
	r := &Recorder{
		now: Now, skew: wallSkew, nodes: cfg.Nodes, ids: ids, batch: cfg.BatchSize, registry: cfg.Registry,
		notes: map[uint64]*note{}, sampler: cfg.sampler, workload: cfg.Workload,
	}
	if cfg.Now != nil {
		r.now, r.skew = cfg.Now, func() int64 { return 0 }
	}
	if cfg.WatchStalls {
		r.stalls = &stallWatch{now: r.now}
	}
	if r.registry == nil {
		r.registry = prometheus.NewRegistry()
		r.registry.MustRegister(collectors.NewGoCollector(),
			collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	if err := r.registry.Register(collector{r}); err != nil {
		return nil, err
	}
	if cfg.Build != nil {
		build := prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "remora_build_info", Help: "Always 1. The labels identify the version and build of the binary.",
			ConstLabels: cfg.Build,
		})
		build.Set(1)
		if err := r.registry.Register(build); err != nil {
			return nil, err
		}
	}
	r.startSDK(cfg)
	if cfg.Endpoint != "" {
		r.ring = newRing(cfg.RingSize)
		if r.exporter, err = startExporter(cfg, r); err != nil {
			return nil, err
		}
	}
	if cfg.Metrics != nil {
		r.stopPush = pushMetrics(cfg, r.registry)
	}
	return r, nil
}

// Open creates the recorder of a cluster component, with the component's metrics registry, or with
// one that has the standard metrics of the process if that is nil. A span file that cannot be opened
// disables the export instead of the component. stop flushes the spans for at most a second.
func Open(cfg Config, registry *prometheus.Registry) (r *Recorder, stop func()) {
	if cfg.Service == "" {
		return nil, func() {}
	}
	cfg.Registry = registry
	r, err := New(cfg)
	if err != nil {
		cfg.withDefaults().Logger.Error("cannot set up the span exporter; continuing without exporting traces", "err", err)
	}
	return r, func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = r.Close(ctx) // the exporter logs the spans that it drops
	}
}

// Close exports the queued spans and stops the exporter. Spans that are still queued when ctx is
// done, or after a final failed attempt, are counted as dropped with the reason "shutdown".
// Requests may still end after Close, and their spans are dropped and counted in the same way.
// Close is idempotent.
func (r *Recorder) Close(ctx context.Context) error {
	if r != nil && r.stopPush != nil {
		defer func() { _ = r.stopPush(ctx) }() // a failed export is logged
	}
	if r == nil || r.exporter == nil {
		return nil
	}
	r.ring.close()
	return r.exporter.close(ctx)
}

// Registry returns the Prometheus registry in which other packages register their metrics.
func (r *Recorder) Registry() *prometheus.Registry { return r.registry }

// Handler serves the metrics in the Prometheus format. With ?exemplars=true it also offers
// OpenMetrics, which carries exemplars. OpenMetrics is not the default because it writes le="4" as
// le="4.0", which Prometheus 2 treats as a different series.
func (r *Recorder) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		opts := promhttp.HandlerOpts{EnableOpenMetrics: q.URL.Query().Get("exemplars") == "true"}
		promhttp.HandlerFor(r.registry, opts).ServeHTTP(w, q)
	})
}

// Encode returns the metrics in Prometheus's delimited protobuf format, compressed with gzip.
func (r *Recorder) Encode() []byte {
	var out bytes.Buffer
	// The other levels need a megabyte of memory.
	compressed, _ := gzip.NewWriterLevel(&out, gzip.StatelessCompression) // the level is valid
	buffered := bufio.NewWriterSize(compressed, 32<<10)
	families, _ := r.registry.Gather() // a collector that fails leaves only its own series out
	for _, family := range families {
		_, _ = protodelim.MarshalTo(buffered, family) // writes to memory
	}
	_, _ = buffered.Flush(), compressed.Close() // likewise
	return out.Bytes()
}

func (r *Recorder) allVolumes() []*VolumeRecorder {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.volumes)
}

// volumeNames extends names with the volumes that were added since it was built. The result is
// indexed by record.volume.
func (r *Recorder) volumeNames(names []string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes[len(names):] {
		names = append(names, v.name)
	}
	return names
}

// claimNames replaces names with the claims of the volumes, indexed by record.volume.
func (r *Recorder) claimNames(names []string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names = names[:0]
	for _, v := range r.volumes {
		names = append(names, v.claimName())
	}
	return names
}

// processStart is the reference point of Now. The wall clock is read only once, at startup, and the
// monotonic clock is used afterwards.
var (
	processStart     = time.Now()
	processStartUnix = processStart.UnixNano()
)

// Now returns the span clock in Unix nanoseconds: the wall clock at process start plus the
// monotonic time since. It costs half as much as time.Now, and durations stay correct when the wall
// clock is adjusted. Span times are corrected to the current wall clock when they are encoded.
func Now() int64 { return processStartUnix + int64(time.Since(processStart)) }
