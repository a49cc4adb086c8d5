// Package fsx runs random file system operations on a volume and checks every result against an
// in-memory model. The file tests exercise every system call that affects file content, like
// Apple's fsx. The name tests run eight processes that change directory trees and attributes, like
// fsstress. The mapper tests run several processes that change one mapped file at the same time
// (mapplan_test.go).
//
// A run has these steps:
//  1. The test starts its own `remora dev` (dev_test.go). For each seed, it runs this test binary
//     as a child process, called a worker (main_test.go).
//  2. A file worker picks an operation (plan_test.go) and applies it to the file (perform_test.go)
//     and to the model (content_test.go). It runs cheap checks after every operation, and a full
//     comparison occasionally and at the end (compare_test.go). It saves the model outside the
//     volume.
//  3. A name worker does the same with a directory tree (tree_test.go, names_test.go). Its model
//     predicts the result of each call, including errors. All eight workers also change one shared
//     directory, and each counts the entries that it created and removed there (shared_test.go).
//  4. Meanwhile, the test may kill the sidecar with SIGKILL. No worker may see an error.
//  5. The volume is stopped, checked with `remora check`, remounted and compared with the saved
//     models.
//  6. All files are deleted, and the used space must return to that of the empty volume.
//
// A seed always produces the same operations, regardless of what the sidecar does. The "ruler"
// tests run the same workers in a plain directory and must pass there, so a failure on a volume
// points to a bug in the volume rather than in the model.
package fsx
