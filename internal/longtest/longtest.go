// Package longtest marks the tests that `go test -short` (make test) leaves to `make test-long`.
//
// A marked test is deferred, not dropped: CI fails unless every test that was skipped with Reason
// passes in a later stage (see e2e/testreport).
package longtest

import "testing"

// Reason is the skip message of a deferred test. CI rejects a skip with any other message.
const Reason = "long test: run it with make test-long, or without -short"

// Skip defers t under -short. `make test-long` finds its tests by the calls of Skip and Seeds, so
// make them in the Test function or in a function of its package, not in a method.
func Skip(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip(Reason)
	}
}

// Seeds returns how many of its n seeds a random test runs: one under -short. `make test-long` runs
// the test again with all of them.
func Seeds[N int | uint64](n N) N {
	if testing.Short() {
		return min(n, 1)
	}
	return n
}
