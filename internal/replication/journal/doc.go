// Package journal implements the write-ahead log of a disk directory. All replicas in the directory
// share one journal, so that all writes that arrive during one fdatasync share the next.
//
// Terms:
//   - A frame is one checksummed entry of the log.
//   - A segment is one fixed-size file of frames.
//   - An LSN (log sequence number) is a byte position in the log.
//   - The generation is a random number that identifies one use of a segment file and seeds its
//     checksums.
//   - The synced end is the LSN below which the log is durable.
//   - A sync mark is a synced end that is recorded in a later frame or segment header. It lets
//     recovery distinguish corruption from a torn write.
//   - A placed frame holds a record whose large content was written directly to the replica's
//     arena.
//
// The journal guarantees that the next Open visits, in order, every frame that was appended before
// a successful Sync and has not been released. The visited frames are always a prefix of the
// appended frames. If bytes that are known to have been synced have changed, Open reports
// corruption instead of returning a shorter log.
//
// The package knows only the layout of frame bodies. The caller decides which Raft log the frames
// form and which frames are superseded.
//
// The package starts no goroutines, reads no clock, and accesses the disk only through Options.FS.
// The caller must lock the directory against other processes.
//
// Lock order: Journal.maint before Journal.mu, and Journal.syncing before Journal.mu. Close takes
// maint before syncing.
//
// FORMAT.md specifies the file layout. The comment on [Journal] explains crash safety.
package journal
