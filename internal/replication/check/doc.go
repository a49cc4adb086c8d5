// Package check implements `remora check` and `remora dump`, which verify and print replicas that
// are not being served. It uses the same decoders and recovery code as the sidecar, but never
// modifies the disk: recovery runs on an in-memory copy-on-write file system (type overlay).
//
// A finding is a problem that the check detected. A note is informational. A chunk is a 1 MiB range
// of a file, and a blob is the content of a chunk, stored in one slot of the arena. A seal is a
// block's nonce, authentication tag and checksum.
//
// # Steps of a check
//
//  1. Find the disk directories below the given directory, and the replicas in each.
//  2. Take a shared lock on the disk directory, so that no sidecar can start. A directory that is
//     being served is reported as a finding and not read.
//  3. Check both copies of the superblock of the disk directory and of each replica.
//  4. Scan every frame of the journal (journal.Scan) and group the records by replica.
//  5. For each replica, open the store on the overlay, read every block of its metadata files, and
//     apply the log after the checkpoint, as recovery does. The checkpoint alone is not a
//     consistent state, because the arena may be ahead of the metadata. After a crash, the arena
//     may also be ahead of the journal's commit index; see replayPending.
//  6. Check that every metadata key decodes and that the file system's counts and references are
//     consistent.
//  7. Check each blob's slot, residency and seals, and verify every block in use against its seal.
//
// If the journal is corrupt, step 5 cannot apply the log. The metadata is then checked as of its
// last flush, which is self-consistent, and the arena's blocks are not verified.
//
// A check needs about 150 bytes of memory per inode and per chunk, plus the part of the journal
// after the checkpoint.
package check
