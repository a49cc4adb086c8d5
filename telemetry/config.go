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

// The protocols of Config.Protocol, with the names of OTEL_EXPORTER_OTLP_PROTOCOL.
const (
	ProtocolHTTP = "http/protobuf"
	ProtocolJSON = "http/json"
	ProtocolGRPC = "grpc"
)

var protocols = []string{ProtocolHTTP, ProtocolJSON, ProtocolGRPC}

// The values of Config.Compression, with the names of OTEL_EXPORTER_OTLP_COMPRESSION.
const (
	CompressionNone = "none"
	CompressionGzip = "gzip"
)

// Config is what a Recorder needs. Only Service is required. FromEnvironment reads what OpenTelemetry's variables say of it.
type Config struct {
	Service  string            // service.name of every span
	Resource map[string]string // further resource attributes: k8s.pod.name, k8s.namespace.name

	Build map[string]string // labels of remora_build_info; "version" also is every span's service.version

	// Nodes tells on which node each replica of a volume is. The I/O path never calls it. nil: not known.
	Nodes func(volume string) map[uint64]string `json:"-"`

	// WatchStalls tells a lack of processors from other causes, by a timer that runs while requests are slow.
	WatchStalls bool

	// Endpoint says where spans go:
	//	""                     nowhere; the metrics count all the same
	//	http://HOST:PORT       OTLP over HTTP, to /v1/traces below it; https:// too
	//	grpc://HOST:PORT       OTLP over gRPC without TLS; grpcs:// with
	//	HOST:PORT              with ProtocolGRPC: over TLS, unless Insecure
	//	file:PATH              one OTLP JSON line a batch, appended to the file
	Endpoint string
	AsIs     bool              // http:// and https://: Endpoint is the whole URL, nothing is added to it
	Protocol string            // for http:// and https://: a Protocol constant; "" is http/protobuf, or gRPC where the receiver speaks only that
	Headers  map[string]string // sent with each export, such as Authorization
	FileSize int64             // file: bytes after which PATH becomes PATH.1; 0 is 64 MiB

	Compression       string // a Compression constant; "" is none
	Insecure          bool   // see Endpoint
	Certificate       string // of the authorities to trust for https:// and grpcs://: a file, or its content (PEM); "" is the system's
	ClientCertificate string // shown to the receiver, likewise
	ClientKey         string // of ClientCertificate, likewise

	RingSize   int           // requests that wait for export at most, the newest; 0 is 32768 (a record has about 300 bytes)
	BatchSize  int           // requests in one export at most; 0 is 512
	FlushEvery time.Duration // a request waits no longer than this for its batch; 0 is 1 s
	Timeout    time.Duration // of one export; 0 is 10 s
	RetryAfter time.Duration // the first pause after a failed export, doubled up to 50 times this; 0 is 100 ms

	off bool // the environment says that no spans are exported

	Logger   *slog.Logger         // nil discards
	Now      func() int64         `json:"-"` // unix nanoseconds; nil is the function Now, corrected to the wall clock
	Rand     io.Reader            // seeds the span IDs with 24 bytes; nil is crypto/rand
	Registry *prometheus.Registry // nil makes one, with Go's and the process's own metrics in it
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
	set(&c.BatchSize, 512)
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
