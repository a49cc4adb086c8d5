// Package longtest marks the tests that `go test -short` (make test) leaves to `make test-long`.
//
// A marked test is deferred, not dropped: CI fails unless every test that was skipped with Reason
// passes in a later stage (see e2e/testreport).
package longtest

import "testing"

// Reason is the skip message of a deferred test. CI rejects a skip with any other message.
const Reason = "long test: run it with make test-long, or without -short"

// Skip defers t under -short. Call it directly from the Test function, because `make test-long`
// finds its tests by that call.
func Skip(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip(Reason)
	}
}
