// Package transport carries frames and bulk requests between sidecars over mutual TLS 1.3.
//
// A frame is a one-way message between two replicas. A link is the sending side for one peer
// address: a queue, a goroutine and one connection that carries the frames of all replica groups. A
// bulk request has a streamed response and uses a separate connection.
//
// The package guarantees that:
//   - Receive gets only complete, unmodified frames from an authorized peer of the same tenant.
//   - Send never blocks, and its queue is bounded.
//   - Frames on one connection are never reordered.
//   - No input causes a panic, unbounded allocation or a goroutine leak.
//
// Delivery is not guaranteed. Callers that need it must retransmit, as Raft and the owner's record
// stream do. The package does not interpret frames or know the members of a replica group; the
// Handler does both.
//
// # Path of a frame
//
//  1. Send copies the frame, with header and checksum, into the queue of the peer's link
//     (queue.go). If the queue is full or the peer is known to be unreachable, Send drops the frame
//     and returns false.
//  2. The link's goroutine takes the whole queue (link.go). If there is no connection, it dials,
//     verifies the peer's certificate and tenant (tls.go), and waits for the peer's hello frame. If
//     the peer is unreachable, the link drops the queue and backs off. Alternatively, Queue does
//     not wake the goroutine, and Flush writes from the caller's goroutine if that cannot block
//     (flush.go).
//  3. For each frame, Handler.Authorize checks that the peer may be the destination replica, so
//     that a pod that has taken over the address receives nothing. All frames are then sent in one
//     socket write (conn.go).
//  4. The receiver reads the 48-byte header (accept.go) and rejects invalid and oversized frames.
//     Handler.Authorize checks that the peer may be the source replica; if not, the body is
//     discarded. Otherwise, the body is read, verified and passed to Receive. Drained is called
//     when no more data is waiting.
//
// An invalid frame closes the connection. Errors are counted by reason and logged at most once
// every ten seconds per reason.
//
// # Half-open connections
//
// The sender sends pings. The receiver sends a pong for each ping and for every 256 KiB received.
// Either side closes the connection after receiving nothing for Config.DeadAfter.
//
// # Certificate rotation
//
// A link switches to a new connection when this process's certificate changes, and when half of the
// remaining validity of either certificate has passed. It drains the old connection first, so that
// no frame is lost or reordered. A connection is closed when either certificate expires or the
// peer's root is no longer trusted.
//
// FORMAT.md specifies the wire format.
package transport
