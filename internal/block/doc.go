// Package block puts an ext4 or XFS file system on a block volume. The volume's disk is the file
// `disk` in its FUSE mount, attached to a loop device. The target is the path at which the pod sees
// the file system. The package runs in the holder, the privileged process that owns the mount; the
// sidecar requests the operations.
//
//  1. Open mounts an empty read-only placeholder at the target, so that nothing is accidentally
//     written to the node's own file system.
//  2. Format runs once in a volume's lifetime, and only while the volume is marked as unformatted.
//  3. Mount attaches the loop device, replays the file system's journal, mounts it at the target,
//     and grows it if necessary.
//  4. Freeze and Thaw surround a snapshot. Deleted blocks are discarded at once, and a weekly trim
//     releases those whose discard a crash has interrupted.
//  5. Unmount writes all data back while the sidecar is still serving. Close cleans up when no
//     sidecar is serving.
//
// A raw disk has no file system, and the pod gets the loop device itself (raw.go).
//
// Invariants:
//
//   - A disk has at most one loop device, because the device holds a lock on the file. The device
//     is detached when its last user closes it.
//   - The holder never blocks in the kernel waiting for a sidecar. It keeps the FUSE connection
//     open, so it could not even be killed in that state. Each operation runs in a helper process
//     (RunHelper) with a timeout.
//   - The holder itself detaches a file system only after it has aborted the FUSE connection. Until
//     then, it waits for writeback as long as the disk completes requests (UntilStalled).
//   - All state is in the kernel, so a restarted holder needs no saved state.
package block
