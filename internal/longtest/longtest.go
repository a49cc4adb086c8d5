// Package longtest marks the tests that `go test -short` (make test) leaves to `make test-long`.
//
// A marked test is deferred, not dropped: CI fails unless every test that was skipped with Reason
// passes in a later stage (see e2e/testreport).
package longtest

import "testing"

// Reason is the skip message of a deferred test. CI rejects a skip with any other message.
const Reason = "long test: run it with make test-long, or without -short"

// Skip defers t under -short. Call it directly from the Test function, because `make test-long`
// finds its tests by that call. They run there with the race detector.
func Skip(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip(Reason)
	}
}

// SkipRandom defers a randomized test that the race detector would make about five times slower.
// `make test-long` runs it without the race detector, so its package must be listed in the
// Makefile's test-random target.
func SkipRandom(t *testing.T) {
	t.Helper()
	Skip(t)
}
