// Package e2e tests the remora binary as a black box. The tests run `remora dev` on this machine,
// run real applications on its mounts, and kill sidecars and supervisors meanwhile. They use only
// what a user can see: commands, sockets and the files in the dev directory.
//
// The tests use these terms:
//   - The supervisor is the `remora dev` process, which starts and restarts the sidecars.
//   - The dev directory is the supervisor's --dir, which holds its nodes, keys, logs and mounts.
//   - An instance is one supervisor with its dev directory.
//   - A worker is this test binary, run as a child process to do I/O on a mount (see workers).
//
// The tests need root and /dev/fuse. Any access to a mount blocks while no sidecar serves it, so
// the tests normally leave I/O to child processes with a timeout. If a child process hangs, the
// FUSE connections of its instance are aborted.
package e2e
