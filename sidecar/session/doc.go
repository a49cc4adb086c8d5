// Package session serves one FUSE connection. It reads requests from a descriptor that the holder
// (package holder) created and keeps open, decodes them with go-fuse's ProtocolServer, and calls
// cachefs.
//
// A successor is a restarted or upgraded sidecar that takes over the connection from its
// predecessor.
//
// # Path of a request
//
//  1. A worker reads a request from the descriptor. If no other worker is left reading, and the
//     request may wait for a disk or all workers have been busy for a while, the pool adds a worker
//     (pool.go). If it is full, the request runs outside the pool (handoff.go).
//     A request whose reply depends on dirty memory-mapped pages is deferred until the
//     kernel has sent them (writeback.go).
//  2. Reads and changes wait for the volume's I/O limits (limiter.go). An fsync waits until the log
//     has committed all records, and a change waits until the log admits it. If any of that takes
//     long, another worker takes over the buffers.
//  3. ProtocolServer.HandleRequest calls the worker's method for the operation (rawfs_*.go), which
//     calls cachefs and fills in the reply. If blocks are only on a peer or in the bucket, cachefs
//     returns without waiting. The worker waits for them as in step 2, and repeats this step
//     (fetch.go). With Config.SyncWrites, a change then waits like an fsync (durable.go). Some
//     changes first remove stale pages from the kernel's cache (direct.go, stalepages.go), and the
//     size of a growing file is held back until the kernel has it too (growth.go).
//  4. The worker writes the reply to the descriptor. If the request created a record, the worker
//     then calls cachefs.FS.AnswerWritten.
//
// For a shared volume, steps 2 and 3 are replaced by a request to the owner (remote.go). Any other remote
// mount takes these steps with a remote.View in the place of cachefs (filesystem.go), and may pipeline
// its writes (pipelined.go).
//
// # Surviving a process crash
//
// The first process reads INIT, stores the request and its reply with the holder, and only then
// replies to the kernel. A successor replays the stored INIT into its own ProtocolServers and
// rejects the connection if its reply would differ. It then asks the kernel to resend all pending
// requests (FUSE_NOTIFY_RESEND). Resent requests have bit 63 set in their unique ID, and one that
// had already created a record gets its original reply.
//
// Before Linux 6.9 the kernel cannot resend requests. Requests are then read into a memory file
// that the holder keeps, where the successor finds them (FORMAT.md).
//
// Node IDs are inode numbers and file handles are 0 or request IDs, so the kernel's identifiers
// are valid in every process.
//
// Each worker has its own ProtocolServer, so that its RawFileSystem knows the current request
// without a lookup. INTERRUPT affects only requests that wait for a fetch or a lock.
package session
