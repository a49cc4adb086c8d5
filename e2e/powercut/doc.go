// Package powercut simulates power cuts below real file systems while a volume is in use, and
// checks what survives. The tests do not cover the firmware of real disks. They show how a volume
// behaves on ext4 and XFS when the disk guarantees only that flushed writes are durable.
//
// # The disk
//
// A child process (diskserver_test.go) serves one file over FUSE. A loop device turns that file
// into a disk, on which a file system is mounted. The server records every write and flush, in
// order, in the disk log. A position is a byte offset in that log. The server can also fail writes
// and flushes, and lose unflushed writes.
//
// # One run
//
//  1. A worker process runs a history, which is a random sequence of volume operations (see package
//     replicationtest), on the file system. In a notes file, it records each state before the
//     operation starts and each completed fsync, together with the current position.
//  2. A power cut picks a position. All writes that an earlier flush covers are on the disk. Each
//     other write is randomly kept, dropped, or torn at 512-byte sectors. Concurrent writes may
//     land in either order.
//  3. The resulting image is mounted and must pass `remora check`. Its volume must be in a state of
//     the history that includes everything acknowledged at that position, and nothing that had not
//     started. The volume must then accept more operations and an fsync.
//  4. Some images become the initial disk of the next run, so that power cuts also hit recovery.
//
// Two files do not use the disk server: rot_test.go corrupts bytes below a file system, and
// full_test.go fills a file system with unrelated files.
//
// All tests run in a private mount namespace, on loop devices that detach when they are unmounted.
// The kernel therefore cleans up however the tests end.
package powercut
