package session

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const sweptDir = 5

// listNames lists n names, whose sorted order differs from that of the listing.
func listNames(l *lookahead, n int) (names []string) {
	var entries []meta.CookieEntry
	for i := range n {
		names, entries = append(names, fmt.Sprint(i*7919%n)), append(entries, meta.CookieEntry{Name: fmt.Sprint(i * 7919 % n)})
	}
	l.listed(sweptDir, true, entries)
	return names
}

// sweep looks up names, checks that each gets its own attributes, and returns the number of round trips.
func sweep(t *testing.T, l *lookahead, names []string, between func()) (requests int) {
	inoOf := func(name string) (ino meta.Ino) {
		_, err := fmt.Sscan(name, &ino)
		require.NoError(t, err)
		return ino + 1
	}
	for _, name := range names {
		a, batch, ticket := l.next(sweptDir, name)
		if a.Ino != 0 {
			require.Equal(t, inoOf(name), a.Ino)
		} else if requests++; len(batch) > 0 {
			require.Equal(t, name, batch[0])
			var attrs []cachefs.Attr
			for _, next := range batch[1:] {
				attrs = append(attrs, cachefs.Attr{Ino: inoOf(next)})
			}
			l.fill(ticket, time.Now(), attrs)
		}
		between()
	}
	return requests
}

func TestLookahead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, nothing := &lookahead{}, func() {}
		names := listNames(l, 1000)
		require.Less(t, sweep(t, l, names, nothing), 25, "in the order of the listing")
		require.Less(t, sweep(t, l, slices.Sorted(slices.Values(names)), nothing), 25, "sorted")
		require.Equal(t, 1000, sweep(t, l, names, l.drop), "each file is opened or changed")
		require.Equal(t, 1000, sweep(t, l, names, func() { time.Sleep(lookaheadTime) }), "slowly")
		require.Equal(t, 100, sweep(t, l, slices.Repeat(names[:1], 100), nothing), "one file is polled")
		require.Equal(t, 2*(sweepAfter-1), sweep(t, l, slices.Repeat(names[:sweepAfter-1], 2), nothing), "a few files")
	})
}
