package transport

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type direction int

const (
	outbound direction = iota
	inbound
)

var directionNames = [2]string{"out", "in"}

// dropReason is the reason why an outgoing frame was dropped.
type dropReason uint8

const (
	dropNone        dropReason = iota
	dropQueueFull              // the peer's queue is full
	dropUnreachable            // the peer was recently unreachable
	dropRefused                // the process at the address is not authorized
	dropBroken                 // the write failed; the frame may still have arrived
	dropTooLong                // the frame exceeds MaxFrame or has a reserved kind
	dropClosed                 // the transport was closed
	numDropReasons
)

var dropReasonNames = [numDropReasons]string{"", "queue_full", "unreachable", "refused", "broken", "too_long", "closed"}

type counters struct {
	frames, bytes, bulkBytes [2]atomic.Uint64
	connections              [2]atomic.Int64
	dropped                  [numDropReasons]atomic.Uint64
	refused, garbage, dials  byReason
	responses, requests      byReason
}

func (c *counters) dial(result string) { c.dials.add(result) }

func (c *counters) served(err error)    { c.responses.add(result(err)) }
func (c *counters) requested(err error) { c.requests.add(result(err)) }

func result(err error) string {
	var remote *RemoteError
	switch {
	case err == nil, errors.Is(err, errComplete):
		return "ok"
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "canceled"
	case errors.As(err, &remote):
		return "refused"
	}
	return "error"
}

// byReason is a set of counters keyed by a reason. The reasons are constants of this package, so
// the set stays small.
type byReason struct {
	mu sync.Mutex // guards n
	n  map[string]uint64
}

func (b *byReason) add(reason string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.n == nil {
		b.n = map[string]uint64{}
	}
	b.n[reason]++
}

func (b *byReason) collect(ch chan<- prometheus.Metric, d *prometheus.Desc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for reason, n := range b.n {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), reason)
	}
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("remora_transport_"+name, help, labels, nil)
}

var (
	framesDesc = describe("frames_total", "Frames sent to and received from peers.", "direction")
	bytesDesc  = describe("bytes_total", "Bytes of frames sent to and received from peers, headers included, before encryption.", "direction")
	bulkDesc   = describe("bulk_bytes_total",
		"Bytes of bulk responses (metadata, content, digests) sent to and received from peers.", "direction")
	connsDesc = describe("connections",
		"Open connections: out counts frame connections to peers, in counts all accepted connections.", "direction")
	droppedDesc = describe("dropped_frames_total",
		"Frames dropped instead of sent, by reason: queue_full, unreachable, "+
			"refused (unauthorized peer at the address), broken, too_long, closed.", "reason")
	refusedDesc = describe("refused_total",
		"Connections refused because the certificate is invalid or the peer is not in the volume's replica group.", "reason")
	garbageDesc   = describe("garbage_total", "Connections closed because the peer sent an invalid frame.", "reason")
	dialsDesc     = describe("dials_total", "Attempts to connect to a peer, by result.", "result")
	responsesDesc = describe("bulk_answers_total", "Bulk requests from peers that this process served, by result.", "result")
	requestsDesc  = describe("bulk_requests_total", "Bulk requests to peers, by result.", "result")
	expiryDesc    = describe("certificate_expiry_timestamp_seconds",
		"Expiry time of this process's certificate, or 0 if it has no valid certificate.")
)

// Describe implements prometheus.Collector.
func (t *Transport) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{framesDesc, bytesDesc, bulkDesc, connsDesc, droppedDesc, refusedDesc, garbageDesc, dialsDesc,
		responsesDesc, requestsDesc, expiryDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (t *Transport) Collect(ch chan<- prometheus.Metric) {
	c := &t.count
	for i, name := range directionNames {
		counter := func(d *prometheus.Desc, n *atomic.Uint64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()), name)
		}
		counter(framesDesc, &c.frames[i])
		counter(bytesDesc, &c.bytes[i])
		counter(bulkDesc, &c.bulkBytes[i])
		ch <- prometheus.MustNewConstMetric(connsDesc, prometheus.GaugeValue, float64(c.connections[i].Load()), name)
	}
	for why := dropNone + 1; why < numDropReasons; why++ {
		ch <- prometheus.MustNewConstMetric(droppedDesc, prometheus.CounterValue, float64(c.dropped[why].Load()), dropReasonNames[why])
	}
	c.refused.collect(ch, refusedDesc)
	c.garbage.collect(ch, garbageDesc)
	c.dials.collect(ch, dialsDesc)
	c.responses.collect(ch, responsesDesc)
	c.requests.collect(ch, requestsDesc)
	expiry := 0.0
	if own, _, err := t.cfg.TLS(); err == nil && own.Leaf != nil {
		expiry = float64(own.Leaf.NotAfter.Unix())
	}
	ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, expiry)
}

// lines rate-limits warnings by kind, so that anyone who can reach the port cannot fill the disk
// with logs.
type lines struct {
	logger *slog.Logger
	every  time.Duration

	mu   sync.Mutex // guards last
	last map[string]line
}

type line struct {
	at      time.Time
	skipped int
}

func newLines(logger *slog.Logger, every time.Duration) *lines {
	return &lines{logger: logger, every: every, last: map[string]line{}}
}

// maxLines bounds the number of warning kinds that are tracked. Kinds include peer addresses, which
// change over time.
const maxLines = 256

func (l *lines) warn(kind, message string, args ...any) {
	l.mu.Lock()
	now := time.Now()
	seen, known := l.last[kind]
	if known && now.Sub(seen.at) < l.every {
		seen.skipped++
		l.last[kind] = seen
		l.mu.Unlock()
		return
	}
	if len(l.last) >= maxLines {
		clear(l.last)
	}
	l.last[kind] = line{at: now}
	l.mu.Unlock()
	if seen.skipped > 0 {
		args = append(args, "more", seen.skipped)
	}
	l.logger.Warn(message, args...)
}
