// Package conformance checks any file system against the POSIX and Linux semantics of the system
// calls that create, change, rename and remove files. It takes a directory and returns the
// deviations that it finds.
//
// It is an independent implementation of the coverage of pjdfstest: chmod, chown, ftruncate, link,
// mkdir, mkfifo, mknod, open, posix_fallocate, rename, rmdir, symlink, truncate, unlink and
// utimensat, for all file types and several users. It does not cover file content beyond a few
// bytes, locks, mmap, extended attributes or crash consistency.
//
// A check is a function that tests one topic. An expectation is a single comparison within a check.
// An explanation documents a known deviation. A run works as follows:
//
//  1. Run locks a dedicated thread, with its own umask and working directory. The thread exits
//     afterwards.
//  2. Each check (listed in checks.go) runs in an empty working directory.
//  3. A check acts as root or, through check.as, as another user. The thread changes its effective
//     IDs (actor.go) and makes the call.
//  4. The check compares the call's result, and the file's attributes afterwards (stat.go), with
//     the expected values.
//  5. A failed expectation is looked up in the table of explanations (explained.go). An explanation
//     that matches no expectation, or matches one that passed, is also a failure.
//
// Most errors are checked against the table of calls in calls.go. Each row specifies what must
// exist at the path and what the call may change.
package conformance
