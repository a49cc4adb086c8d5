package telemetry

import (
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Values of Config.Protocol. They match the values of OTEL_EXPORTER_OTLP_PROTOCOL.
const (
	ProtocolHTTP = "http/protobuf"
	ProtocolJSON = "http/json"
	ProtocolGRPC = "grpc"
)

var protocols = []string{ProtocolHTTP, ProtocolJSON, ProtocolGRPC}

// Values of Config.Compression. They match the values of OTEL_EXPORTER_OTLP_COMPRESSION.
const (
	CompressionNone = "none"
	CompressionGzip = "gzip"
)

// Config configures a Recorder. Only Service is required. FromEnvironment builds a Config from the
// standard OpenTelemetry environment variables.
type Config struct {
	Service  string            // service.name of every span
	Resource map[string]string // extra resource attributes, such as k8s.pod.name
	Workload string            // KIND/NAME of what has created the pod; may be empty

	// Build holds the labels of remora_build_info. Its "version" entry is also the service.version
	// of every span.
	Build map[string]string

	// Nodes maps the replica IDs of a volume to node names. It is never called on the I/O path. If
	// Nodes is nil, node names are unknown.
	Nodes func(volume string) map[uint64]string `json:"-"`

	// WatchStalls enables the detection of CPU starvation, using a timer that runs only while
	// requests are slow.
	WatchStalls bool

	// Endpoint is the destination of spans:
	//
	//	""                 no export; metrics are still collected
	//	http://HOST:PORT   OTLP over HTTP, with /v1/traces appended; https:// adds TLS
	//	grpc://HOST:PORT   OTLP over gRPC; grpcs:// adds TLS
	//	HOST:PORT          with ProtocolGRPC only: gRPC over TLS, unless Insecure is set
	//	file:PATH          appends one line of OTLP JSON per batch to the file
	Endpoint string
	// AsIs uses an http:// or https:// Endpoint as the complete URL, without appending a path.
	AsIs bool
	// Protocol is one of the Protocol constants and applies to http:// and https:// endpoints.
	// Empty means http/protobuf, with a fallback to gRPC if the receiver serves only gRPC.
	Protocol string
	// Headers are sent with each export, for example Authorization.
	Headers map[string]string
	// FileSize is the size in bytes at which a file endpoint is rotated to PATH.1. Zero means 64
	// MiB.
	FileSize int64

	// Compression is one of the Compression constants. Empty means none.
	Compression string
	// Insecure disables TLS for a gRPC Endpoint that has no scheme.
	Insecure bool
	// Certificate holds the CAs to trust for https:// and grpcs://, as a file path or as PEM text.
	// Empty means the system CAs.
	Certificate string
	// ClientCertificate is presented to the receiver. It is a file path or PEM text.
	ClientCertificate string
	// ClientKey is the private key of ClientCertificate. It is a file path or PEM text.
	ClientKey string

	// RingSize is the maximum number of requests queued for export, at about 300 bytes each. When
	// the queue is full, the oldest request is dropped. Zero means 32768.
	RingSize int
	// BatchSize is the maximum number of requests in one export. Zero means 2048.
	BatchSize int
	// FlushEvery is the longest time that a request waits for its batch to fill. Zero means 1 s.
	FlushEvery time.Duration
	// Timeout limits one export attempt. Zero means 10 s.
	Timeout time.Duration
	// RetryAfter is the initial backoff after a failed export. The backoff doubles up to 50 times
	// this value. Zero means 100 ms.
	RetryAfter time.Duration

	// Metrics is the OTLP endpoint, protocol and TLS configuration for metrics. If it is nil, metrics
	// can only be scraped.
	Metrics *Config

	sampler headSampler
	off     bool // span export is disabled by an environment variable

	// Logger receives export problems. If it is nil, they are discarded.
	Logger *slog.Logger
	// Now returns Unix nanoseconds. If it is nil, the package's Now is used and exported times are
	// corrected to the wall clock.
	Now func() int64 `json:"-"`
	// Rand supplies the 24-byte seed for span IDs. If it is nil, crypto/rand is used.
	Rand io.Reader
	// Registry receives the metrics. If it is nil, a new registry with the Go runtime and process
	// collectors is created.
	Registry *prometheus.Registry
}

func (c Config) withDefaults() Config {
	set := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	setDuration := func(p *time.Duration, v time.Duration) {
		if *p == 0 {
			*p = v
		}
	}
	set(&c.RingSize, 32768)
	set(&c.BatchSize, 2048)
	setDuration(&c.FlushEvery, time.Second)
	setDuration(&c.Timeout, 10*time.Second)
	setDuration(&c.RetryAfter, 100*time.Millisecond)
	c.BatchSize = min(c.BatchSize, c.RingSize)
	if c.FileSize == 0 {
		c.FileSize = 64 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Nodes == nil {
		c.Nodes = func(string) map[uint64]string { return nil }
	}
	if c.Rand == nil {
		c.Rand = rand.Reader
	}
	return c
}

func (c Config) validate() error {
	if c.Service == "" {
		return fmt.Errorf("telemetry: Service is empty; set it to the service.name of the spans, such as remora-sidecar")
	}
	if c.RingSize < 0 || c.BatchSize < 0 || c.FlushEvery < 0 || c.Timeout < 0 || c.RetryAfter < 0 || c.FileSize < 0 {
		return fmt.Errorf("telemetry: a size or duration in the configuration is negative; use 0 for the default")
	}
	if c.Protocol != "" && !slices.Contains(protocols, c.Protocol) {
		return fmt.Errorf("telemetry: OTLP protocol %q is unknown; use one of %s",
			c.Protocol, strings.Join(protocols, ", "))
	}
	if !slices.Contains([]string{"", CompressionNone, CompressionGzip}, c.Compression) {
		return fmt.Errorf("telemetry: compression %q is unknown; use %s or %s",
			c.Compression, CompressionGzip, CompressionNone)
	}
	if (c.ClientCertificate == "") != (c.ClientKey == "") {
		return fmt.Errorf("telemetry: the OTLP client certificate or its key is missing; "+
			"set both %sCLIENT_CERTIFICATE and %[1]sCLIENT_KEY, or neither", otlpPrefix)
	}
	if path, ok := strings.CutPrefix(c.Endpoint, "file:"); ok && path == "" {
		return fmt.Errorf("telemetry: endpoint %q has no file path; use file:PATH", c.Endpoint)
	} else if ok || c.Endpoint == "" {
		return nil
	}
	_, err := c.target()
	return err
}
