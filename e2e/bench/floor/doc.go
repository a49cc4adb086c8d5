// Package floor shows the minimum cost of a FUSE daemon written in Go on the current machine.
// `bench -floor` measures it next to a volume.
//
// It is an in-memory file system with the same read loop, buffers and FUSE capabilities as
// sidecar/session, so the kernel sends it the same requests. Beyond that, it does only the work
// that Remora's durability guarantees force on any daemon. It appends each change to a zero-filled
// file with one write, so that the change would survive a process crash. An fsync waits for one
// fdatasync of that file, which concurrent callers share. A read also reads its range from that
// file, so that a cold read waits for the disk. There is no encryption, metadata store, apply step
// or checkpoint, and the file system cannot be reopened: it exists only to be measured.
//
// Kernel passthrough and FUSE over io_uring would cost less, but Remora can use neither.
// Passthrough requires a privileged sidecar and hides writes from the sidecar. A request read
// through io_uring is aborted when the daemon dies, so a restarted daemon cannot reply to it.
package floor
