// Package faketime runs tests on the fake clock of testing/synctest when the code under test keeps
// values with channels in a sync.Pool, as package pack does with its zstd codecs.
package faketime

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Test is like synctest.Test, but empties all pools afterwards. Otherwise a later test could receive
// a value whose channel belongs to the finished bubble, and using it would be a fatal error. The
// test must not be parallel.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer func() {
		runtime.GC() // moves pooled values to the victim caches
		runtime.GC() // drops them
	}()
	synctest.Test(t, f)
}
