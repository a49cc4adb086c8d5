package telemetry

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type dropReason uint8

const (
	dropStages    dropReason = iota // a request had more than maxStages stages
	dropQueueFull                   // the queue overflowed and evicted its oldest record
	dropRejected                    // the receiver rejected the spans
	dropShutdown                    // not exported by Close, or the request ended after Close
	numDropReasons
)

var dropReasonNames = [numDropReasons]string{"stages", "queue_full", "rejected", "shutdown"}

// spanCounts accounts for every span. Invariant: kept = exported + dropped + awaiting export.
type spanCounts struct {
	kept, sampledOut, exported atomic.Uint64
	dropped                    [numDropReasons]atomic.Uint64
}

func (c *spanCounts) drop(why dropReason, spans uint64) { c.dropped[why].Add(spans) }

// opMetrics counts the requests of one operation on one volume.
type opMetrics struct {
	duration log2Histogram            // its sum field is unused; add up waited instead
	waited   [numCauses]atomic.Uint64 // nanoseconds
	outliers outliers
	bytes    atomic.Uint64
	// errors is indexed by errno and allocated on the first error. Index 0 counts unknown errnos.
	errors atomic.Pointer[[maxErrno]atomic.Uint64]
}

func (m *opMetrics) observe(rec *record) {
	took := uint64(max(rec.end-rec.start, 0))
	m.duration.bucket[bucketOfNanos(took)].Add(1)
	m.waited[rec.cause].Add(took)
	switch {
	case rec.errno != 0:
		m.countError(rec.errno)
	case rec.op.moves() && rec.length > 0:
		m.bytes.Add(uint64(rec.length))
	}
}

func (m *opMetrics) countError(errno int32) {
	errs := m.errors.Load()
	if errs == nil {
		m.errors.CompareAndSwap(nil, new([maxErrno]atomic.Uint64))
		errs = m.errors.Load()
	}
	if errno < 0 || errno >= maxErrno {
		errno = 0
	}
	errs[errno].Add(1)
}

type commitMetrics struct {
	duration, records log2Histogram
	outliers          outliers
	kept              atomic.Uint64 // span ID of the last commit kept by SampleAuto
	bytes, errors     atomic.Uint64
}

func (m *commitMetrics) observe(rec *record) {
	m.duration.observeNanos(rec.end - rec.start)
	n := uint64(max(rec.length, 0))
	m.records.observe(n, n)
	m.bytes.Add(uint64(max(rec.offset, 0)))
	if rec.errno != 0 {
		m.errors.Add(1)
	}
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	requestDuration = describe("remora_fuse_request_duration_seconds",
		"Time from reading a FUSE request to sending its response.", "volume", "op")
	requestBytes = describe("remora_fuse_request_bytes_total",
		"Bytes that successful read, write and copy_file_range requests transferred.", "volume", "op")
	requestErrors = describe("remora_fuse_request_errors_total",
		"FUSE requests that returned an errno, including expected errors such as ENOENT from lookup.",
		"volume", "op", "errno")
	commitDuration = describe("remora_commit_duration_seconds",
		"Duration of a group commit, until a quorum of replicas has synced its records. An fsync waits for a commit.",
		"volume")
	commitRecords = describe("remora_commit_records", "Number of log records in each group commit.", "volume")
	commitBytes   = describe("remora_commit_bytes_total", "Bytes of log records that group commits made durable.", "volume")
	commitErrors  = describe("remora_commit_errors_total",
		"Failed group commits. Always 0, because a failed disk sync stops the replica and its process exits.", "volume")

	volumeInfo = describe("remora_volume_info",
		"Always 1. Join other series with it on the label volume to get the claim, and the KIND/NAME of the pod's workload.",
		"volume", "persistentvolumeclaim", "workload")

	requestWait = describe("remora_fuse_wait_seconds_total",
		"Total FUSE request time. The whole duration of a request is attributed to the cause of its longest wait.",
		"volume", "op", "waited_for")
	requestsInFlight = describe("remora_fuse_requests_in_flight",
		"FUSE requests that have been read but not yet completed.", "volume")
	oldestRequest = describe("remora_fuse_oldest_request_seconds",
		"Age of the oldest FUSE request in flight, except requests for locks, or 0 if there is none.", "volume")
	replicateDuration = describe("remora_replicate_duration_seconds",
		"Time from sending log records to a peer until the peer acknowledged syncing them.", "volume", "node")
	peerSync = describe("remora_replicate_peer_sync_seconds",
		"Time that a peer spent syncing its journal before it acknowledged log records.", "volume", "node")
	fetchDuration = describe("remora_fetch_duration_seconds",
		"Time that a FUSE request waited for missing blocks to be fetched from a peer.", "volume", "node")
	fetchBytes = describe("remora_fetch_bytes_total",
		"Bytes fetched from a peer because FUSE requests needed blocks that were missing locally.", "volume", "node")

	cpuStall = describe("remora_cpu_stall_seconds_total",
		"Time that the sidecar was starved of CPU. Measured only for 2 s after a request that took 20 ms or more.")

	lastExport = describe("remora_trace_last_export_timestamp_seconds",
		"Unix time at which the OTLP receiver last accepted spans, or 0 if it never has.")
	spansCreated = describe("remora_trace_spans_created_total",
		"Spans created, including child spans. Equals exported + sampled out + dropped + queued.")
	spansExported   = describe("remora_trace_spans_exported_total", "Spans that the OTLP receiver accepted.")
	spansSampledOut = describe("remora_trace_spans_sampled_out_total",
		"Spans discarded by the volume's sampling rule, or because no OTLP endpoint is configured.")
	spansDropped = describe("remora_trace_spans_dropped_total",
		"Spans dropped, by reason: queue_full (the receiver is unavailable or slow), rejected (by the receiver), "+
			"shutdown, or stages (a request had more than 8 stages).", "reason")
	queuedRequests = describe("remora_trace_queue_requests", "Requests and commits queued for span export.")
)

// collector converts the atomic counters of a Recorder into Prometheus metrics at scrape time.
// Operations that were never requested have no series.
type collector struct{ r *Recorder }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{requestDuration, requestBytes, requestErrors, commitDuration, commitRecords,
		commitBytes, commitErrors, spansCreated, spansExported, spansSampledOut, spansDropped, queuedRequests, lastExport,
		requestWait, requestsInFlight, oldestRequest, replicateDuration, peerSync, fetchDuration, fetchBytes,
		directoryDuration, directorySize, cpuStall, volumeInfo} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, v := range c.r.allVolumes() {
		v.collect(ch)
	}
	ch <- prometheus.MustNewConstMetric(cpuStall, prometheus.CounterValue, c.r.stalls.stalled().Seconds())
	count := &c.r.count
	sendCounter(ch, spansExported, &count.exported)
	sendCounter(ch, spansSampledOut, &count.sampledOut)
	for why := range count.dropped {
		sendCounter(ch, spansDropped, &count.dropped[why], dropReasonNames[why])
	}
	created := count.kept.Load() + count.sampledOut.Load()
	ch <- prometheus.MustNewConstMetric(spansCreated, prometheus.CounterValue, float64(created))
	queued := 0
	if c.r.ring != nil {
		queued = c.r.ring.len()
	}
	ch <- prometheus.MustNewConstMetric(lastExport, prometheus.GaugeValue, float64(c.r.exportedAt.Load()))
	ch <- prometheus.MustNewConstMetric(queuedRequests, prometheus.GaugeValue, float64(queued))
}

func (v *VolumeRecorder) collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(volumeInfo, prometheus.GaugeValue, 1, v.name, v.claimName(), v.r.workload)
	exemplars := v.exemplars()
	for op := range numOps {
		v.ops[op].collect(ch, v.name, op, exemplars[op])
	}
	if m, b := &v.commits, v.commits.duration.buckets(); b.Count() > 0 {
		ch <- histogram(commitDuration, b, 1e-6, seconds(m.duration.sum.Load()), v.name)
		ch <- histogram(commitRecords, m.records.buckets(), 1, float64(m.records.sum.Load()), v.name)
		sendCounter(ch, commitBytes, &m.bytes, v.name)
		sendCounter(ch, commitErrors, &m.errors, v.name)
	}
	v.collectDirectories(ch)
	f := v.inFlight()
	ch <- prometheus.MustNewConstMetric(requestsInFlight, prometheus.GaugeValue, float64(f.Requests), v.name)
	ch <- prometheus.MustNewConstMetric(oldestRequest, prometheus.GaugeValue, f.Oldest.Seconds(), v.name)
	for node, p := range v.peersByNode() {
		ch <- histogram(replicateDuration, p.replicate.buckets, 1e-6, seconds(p.replicate.sum), v.name, node)
		ch <- histogram(peerSync, p.sync.buckets, 1e-6, seconds(p.sync.sum), v.name, node)
		if p.fetched > 0 {
			ch <- histogram(fetchDuration, p.fetch.buckets, 1e-6, seconds(p.fetch.sum), v.name, node)
			ch <- prometheus.MustNewConstMetric(fetchBytes, prometheus.CounterValue, float64(p.fetched), v.name, node)
		}
	}
}

func (m *opMetrics) collect(ch chan<- prometheus.Metric, volume string, op Op, exemplars []prometheus.Exemplar) {
	buckets, name := m.duration.buckets(), op.String()
	if buckets.Count() == 0 {
		return
	}
	var sum uint64
	for c, cause := range causeNames {
		// Export zero values too for data transfers and fsync. rate() ignores the first sample of a
		// series, so a cause that occurs only once would otherwise be invisible.
		n := m.waited[c].Load()
		if sum += n; n > 0 || op.moves() || op == OpFsync {
			ch <- prometheus.MustNewConstMetric(requestWait, prometheus.CounterValue, seconds(n), volume, name, cause)
		}
	}
	duration := histogram(requestDuration, buckets, 1e-6, seconds(sum), volume, name)
	if len(exemplars) > 0 {
		duration = prometheus.MustNewMetricWithExemplars(duration, exemplars...)
	}
	ch <- duration
	if op.moves() {
		sendCounter(ch, requestBytes, &m.bytes, volume, name)
	}
	if errs := m.errors.Load(); errs != nil {
		for errno := range errs {
			if errs[errno].Load() > 0 {
				sendCounter(ch, requestErrors, &errs[errno], volume, name, errnoNames[errno])
			}
		}
	}
}

// exemplars returns the flight recorder's requests that were kept for export, as Prometheus
// exemplars. Reusing the flight recorder adds no cost to the I/O path.
func (v *VolumeRecorder) exemplars() map[Op][]prometheus.Exemplar {
	byOp, skew := map[Op][]prometheus.Exemplar{}, v.r.skew()
	for _, e := range v.flight.since(nil, v.r.now(), FlightWindow) {
		if rec := &e.rec; e.kept {
			byOp[rec.op] = append(byOp[rec.op], prometheus.Exemplar{
				Value: time.Duration(rec.end - rec.start).Seconds(), Timestamp: time.Unix(0, rec.end+skew),
				Labels: prometheus.Labels{"trace_id": fmt.Sprintf("%x", rec.ref.TraceID())},
			})
		}
	}
	return byOp
}

func sendCounter(ch chan<- prometheus.Metric, d *prometheus.Desc, n *atomic.Uint64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()), labels...)
}
