package cachefs

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// TestListingEnds replaces each file that a listing returns with a new one under another name.
func TestListingEnds(t *testing.T) {
	const files = 50
	fs, _ := newFS(t, 1<<30)
	for n := range files {
		newSpaceFile(t, fs, fmt.Sprint(n))
	}
	next := func(after uint64) (entry meta.CookieEntry) {
		require.NoError(t, fs.ReadDir(meta.Root, after, func(e meta.CookieEntry) bool {
			entry = e
			return e.Cookie <= cookieDotDot
		}))
		return entry
	}
	for listing := range 2 {
		seen := 0
		for e := next(0); e.Name != ""; e = next(e.Cookie) {
			seen++
			require.LessOrEqual(t, seen, files)
			newSpaceFile(t, fs, e.Name+".gz")
			require.NoError(t, fs.Unlink(&Caller{}, meta.Root, e.Name))
		}
		require.Equal(t, files, seen, "listing %d", listing)
	}
	require.Empty(t, fs.listings.limits)

	first := next(0) // a listing that is abandoned must not limit the next one
	newSpaceFile(t, fs, "newest")
	last := next(0)
	require.Equal(t, first, last)
	for e := last; e.Name != ""; e = next(e.Cookie) {
		last = e
	}
	require.Equal(t, "newest", last.Name)
}
