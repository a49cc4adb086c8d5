// Package telemetry records what Remora does: a span for every FUSE request and every group commit, metrics, and logs.
// Files are named by inode only, never by their names; directories in metrics only where SetTree allows it.
// docs/tracing.md has every attribute, docs/metrics.md every metric.
//
// # The path of a span
//
//  1. session calls VolumeRecorder.Begin when it has read a request: an IO from a pool, IDs from a counter, the time.
//  2. The request's way through cachefs and the log adds stages, the log record's name, and links, all into the IO.
//     One that waited for a commit copies from the volume's timeline what the log did meanwhile (wait.go).
//  3. End takes the time, counts the request in the metrics (atomics, whatever the sampling), and only now decides
//     whether the span is kept: the result and the duration are known. The slowest of each second also go
//     to the flight recorder, kept or not.
//  4. A kept record is copied into the ring, a bounded queue. If the ring is full, the oldest is dropped and counted.
//     Up to here nothing allocates, blocks on I/O, or makes a system call; it takes about 0.15 us, half of it three readings of the clock.
//  5. The exporter's goroutine takes batches from the ring, turns every record into a root span and one child per
//     stage, encodes them as OTLP by hand, and sends them. A receiver that is away is tried again with growing pauses,
//     while the ring fills, and then keeps the newest.
//
// # Invariants
//
//   - created = exported + sampled out + dropped + in the ring or in the batch under way, in spans, children
//     included. After Close the last two are empty.
//   - The I/O path waits for nothing but mutexes that are held for the copy of a few records.
//   - A request and its stages travel in one batch. The parts of its wait follow it in the ring, so a full
//     ring drops the request before them.
//
// What is no FUSE request (an admission) is a Call: a span by name, with attributes, below the span of its caller. There are few of
// them, so their names and attributes wait in a map beside the ring.
//
// Lock order: treeSearch.mu, then directories.mu. All others are leaves.
package telemetry
