// Package telemetry provides Remora's traces, metrics and logs. Every FUSE request and every group
// commit produces a span. Files are identified only by inode number, never by name. Directory paths
// appear in metrics only if SetTree allows them. See docs/operate/tracing.md for the span
// attributes and docs/reference/metrics.md for the metrics.
//
// # Terms
//
//   - A stage is a phase of a request, such as the journal write. It is exported as a child span.
//   - A group commit makes a batch of log records durable on a quorum of replicas.
//   - A part is one activity that a commit waited for: a local journal sync, the round trip to a
//     peer, or a leader election.
//   - A record, in this package, is the fixed-size form of a span and its stages before encoding.
//   - The ring is the bounded queue of records between the I/O path and the exporter.
//   - The flight recorder keeps the slowest recent requests in memory, regardless of sampling.
//   - The receiver is the OTLP server that spans are exported to.
//
// # The life of a span
//
//  1. Package session calls VolumeRecorder.Begin after reading a request. Begin takes an IO from a
//     pool, generates IDs from a counter and reads the clock.
//  2. As the request passes through cachefs and the log, stages, links and the ID of the log record
//     are added to the IO. A request that waited for a commit copies the overlapping events from
//     the volume's timeline (see wait.go).
//  3. End reads the clock and updates the atomic metric counters, regardless of sampling. Only
//     then, with the result and the duration known, does it decide whether to keep the span. The
//     slowest requests of each second also go to the flight recorder, even if they are sampled out.
//  4. A kept record is copied into the ring. If the ring is full, the oldest record is dropped and
//     counted. Nothing up to this point blocks on I/O or makes a system call, and only a growing
//     ring allocates. These steps take about 0.15 us, half of which is spent on three clock reads.
//  5. The exporter goroutine takes batches from the ring, expands each record into a root span with
//     one child per stage, encodes the spans and hands them to an OTLP client. If the
//     receiver is unavailable, the exporter retries with backoff while the ring keeps the newest
//     records.
//
// # Invariants
//
//   - Spans created = exported + sampled out + dropped + queued in the ring + in the current batch,
//     including child spans. After Close, the last two terms are zero.
//   - The I/O path blocks only on mutexes that are held while a few records are copied.
//   - A request and its stages are exported in the same batch. The parts of its commit wait follow
//     it in the ring, so a full ring drops the request before its parts.
//
// Everything outside the I/O path is traced with the OpenTelemetry SDK (Recorder.Start), whose spans
// join the ring when they end. They are rare, so their names and attributes are kept in a map
// outside the ring. A Workflow connects the spans of several processes.
//
// Lock order: treeSearch.mu before directories.mu. All other mutexes are leaf locks.
package telemetry
