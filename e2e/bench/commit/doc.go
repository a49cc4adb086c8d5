// Package commit measures the cost of a commit without FUSE. The owner of a three-replica volume
// writes 4 KiB and syncs; each replica has its own process and disk directory. The baseline, called
// bare, is package quorum, which only appends the same bytes to three logs. Both are also measured
// with a single replica, so that the volume's replication overhead can be compared with the minimum
// on the same machine.
//
// The package contains only a test, because commands under e2e may use Remora only through its
// binary. `make bench-commit` runs the full benchmark. `make test` runs a short version as a smoke
// test.
package commit
