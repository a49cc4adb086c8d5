// Package holder creates FUSE mounts and keeps the state that must outlive a sidecar: the
// descriptor of the FUSE connection, the kernel's INIT request and the first reply to it. A holder
// is a process that does this, namely `remora dev` or the node plugin. A sidecar is its client. A
// session ID identifies one FUSE connection.
//
// The package guarantees that a mount survives the death of its sidecar, and that at most one
// sidecar at a time is given a connection. No call hangs on an unserved mount, because the package
// never calls stat, open or readdir on a mount and uses only /proc/self/mountinfo. Restarting
// sidecars is left to the caller.
//
// FORMAT.md specifies the protocol. Config.Other handles all other operations on the same socket.
//
// Lock order: Server.mu, then Mount.mu.
package holder
