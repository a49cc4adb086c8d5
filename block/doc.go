// Package block puts ext4 or XFS on the disk of a block volume: the file `disk` of the volume's FUSE mount,
// below a loop device. It runs in the holder, which has the rights; the sidecar says when.
//
//  1. Open covers the pod's target with an empty read-only mount: nothing is written to the node by mistake.
//  2. Format, once in a volume's life, and only while the volume itself says that it is unformatted.
//  3. Mount attaches the loop device, replays the journal, mounts at the target, and grows what is too small.
//  4. Freeze and Thaw surround a snapshot. Trim runs once a week.
//  5. Unmount writes everything back while the sidecar serves. Close removes what is left when none does.
//
// What must always hold:
//
//   - A disk has one loop device at most: the device holds a lock on the file. It goes with its last user.
//   - The holder never waits in the kernel for a sidecar. It keeps the FUSE connection open, so it could not
//     even be killed then. Each operation runs in a helper process (RunHelper) with a time limit.
//   - The holder detaches a file system itself only after it has aborted the connection. Before that,
//     it waits for a write-back for as long as the disk completes requests (UntilStalled).
//   - All state is the kernel's, so a holder that starts again needs none.
package block
