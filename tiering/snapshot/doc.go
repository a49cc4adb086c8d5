// Package snapshot implements `remora snapshot` and `remora restore` for a volume.
//
// A Queue snapshots a replica that is in use: it keeps a point-in-time view on the local disk,
// called a frozen state, and uploads it in the background. CreateReplica restores a snapshot as the
// first replica of a new volume. Both operations can be interrupted at any point and resume later.
package snapshot
