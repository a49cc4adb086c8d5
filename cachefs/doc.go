// Package cachefs implements the file system of one volume. It turns file system calls into log
// records and serves reads from the state that those records produce. It does not depend on FUSE,
// Kubernetes, Raft or S3.
//
// # Terms
//
//   - The owner is the one process that may write to the volume. An epoch is the tenure of one
//     owner.
//   - A record describes one change to the volume (package record). It is accepted once it is
//     committed to the replicated log and found to be the next record of the current epoch.
//   - The journal is the local on-disk log. The store is a replica's applied state (package store).
//   - The overlay holds, in memory, the records that are in the journal but not yet in the store.
//   - A file consists of 1 MiB chunks of 4 KiB blocks. A blob is the stored data of one chunk.
//     Small files are stored inline in the metadata instead.
//   - A seal is the nonce, authentication tag and checksum of one block.
//   - A session is one FUSE connection. It can outlive a process: the kernel then re-sends
//     unanswered requests to the next process, which replies with the response saved in the record.
//   - A client is one of the mounts of a shared volume (clients.go).
//   - An orphan is an inode whose removal or truncation is not finished.
//   - A reservation is space that fallocate has set aside for a file.
//
// # Write path
//
//  1. An operation locks the FS and reads the newest state through the view: caches, then overlay,
//     then store. It collects key-value mutations and whole blocks with their seals in a change.
//  2. change.commit names the record (epoch, incarnation, seq) and adds the session, the request ID
//     and the response. Log.Append writes the record to the journal without syncing it. If that
//     fails, nothing has changed.
//  3. The record enters the overlay, where this owner's reads see it immediately. The locks are
//     released and the kernel gets its response.
//  4. The log syncs and accepts the record, applies it to the store and calls the OnApplied
//     callback, which removes the record from the overlay.
//  5. fsync calls Log.Wait for the newest record.
//
// # Invariants
//
//   - Only accepted records reach the store, because this package writes only through Log.Append.
//   - The overlay takes precedence over the store, per key and per block. An entry leaves the
//     overlay only when the store has it.
//   - The bytes of a block past the end of its file are zero.
//   - What the kernel writes back from a memory mapping is stored unchanged (pagecache.go).
//   - Inode numbers, blob IDs and directory cookies are never reused, because their counters are
//     updated in the record that uses them.
//
// # Locks
//
// FS.changeMu serializes changes, and FS.mu excludes reads. They are taken in that order, before any
// lock of the store or the log, and are never held during fsync. A change looks up its metadata,
// encrypts its blocks and writes the journal under changeMu alone. It takes mu only for step 3
// (see PublishingLog). Work that grows with a file releases both locks between bounded steps
// (steps.go). Reads can therefore see the state between two records of a large truncate or hole
// punch, which is also a state that a crash can leave.
//
// A read shares mu while it looks up metadata, which may have to come from the disk. It loads seals
// and blocks without a lock: a block that changes concurrently fails its checksum, and the read is
// retried.
package cachefs
