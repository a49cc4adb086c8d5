// Package bubble runs tests that compress or decompress data in a testing/synctest bubble.
package bubble

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Test is like synctest.Test, but then empties every sync.Pool. A pooled zstd codec has a channel, and using a
// channel outside the bubble that created it is a fatal error. t must not be a parallel test.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer runtime.GC() // a pool keeps its items for two cycles
	defer runtime.GC()
	synctest.Test(t, f)
}
