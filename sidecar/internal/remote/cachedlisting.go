package remote

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
)

// cachedListing is the beginning of a directory's listing. A nil *cachedListing is empty.
type cachedListing struct {
	data       []byte   // entries as in a reply, which are only appended to
	starts     []uint32 // of each entry in data
	byName     []uint32 // starts in the order of the names; nil unless the listing is complete
	nextCookie uint64   // Result.Value of the first page
}

// listingBytes estimates the memory of an empty cachedListing.
const listingBytes = 96

func (l *cachedListing) bytes() int {
	if l == nil {
		return 0
	}
	return listingBytes + cap(l.data) + 4*(cap(l.starts)+cap(l.byName))
}

func (l *cachedListing) cookie(start uint32) uint64 { return le.Uint64(l.data[start:]) }

func (l *cachedListing) name(start uint32) []byte {
	return l.data[start+entryHeader:][:le.Uint16(l.data[start+entryHeader-2:])]
}

// extend adds the page after a cookie, if it continues the listing and is within inodeLimit.
func (l *cachedListing) extend(after uint64, reply *Reply, entries []meta.CookieEntry) *cachedListing {
	switch {
	case l == nil && after == 0 && len(entries) > 0:
		l = &cachedListing{nextCookie: reply.Value}
	case l == nil || l.byName != nil || l.bytes() > inodeLimit || l.cookie(l.starts[len(l.starts)-1]) != after:
		return l
	}
	for _, e := range entries {
		l.starts, l.data = append(l.starts, uint32(len(l.data))), appendEntry(l.data, e)
	}
	if reply.End {
		l.byName = slices.SortedFunc(slices.Values(l.starts), func(a, b uint32) int { return bytes.Compare(l.name(a), l.name(b)) })
	}
	return l
}

// page returns the entries after a cookie that fit into a FUSE reply of the given size.
func (l *cachedListing) page(after, size uint64) (reply Reply, ok bool) {
	if l == nil {
		return reply, false
	}
	first, found := slices.BinarySearchFunc(l.starts, after, func(start uint32, cookie uint64) int {
		return cmp.Compare(l.cookie(start), cookie)
	})
	if found {
		first++
	}
	rest, left := l.starts[first:], int(min(size, minCost))
	reply.Value, reply.End = l.nextCookie, l.byName != nil
	if len(rest) == 0 {
		return reply, reply.End
	}
	end := uint32(len(l.data))
	for _, start := range rest {
		if left -= direntSize(len(l.name(start))); left < 0 {
			end, reply.End = start, false
			break
		}
	}
	reply.Data = l.data[rest[0]:end:end]
	return reply, true
}

// lacks reports whether the directory is known not to have a name.
func (l *cachedListing) lacks(name string) bool {
	if l == nil || l.byName == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(l.byName, []byte(name), func(start uint32, name []byte) int {
		return bytes.Compare(l.name(start), name)
	})
	return !found
}
