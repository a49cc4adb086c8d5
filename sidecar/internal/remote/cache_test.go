package remote

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/longtest"
)

func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// putListing caches the listing of a directory with n files, in pages of 100.
func putListing(c *cache, dir meta.Ino, n uint64) {
	for after := uint64(0); after < n; after += 100 {
		reply := Reply{End: after+100 >= n, grants: []cachefs.Attr{{Ino: dir}}}
		for i := after + 1; i <= min(after+100, n); i++ {
			reply.Data = appendEntry(reply.Data, meta.CookieEntry{Cookie: i, Ino: dir + meta.Ino(i), Name: fmt.Sprint("file-", i)})
			reply.grants = append(reply.grants, cachefs.Attr{Ino: dir + meta.Ino(i)})
		}
		c.put(new(readDir(dir, after)), &reply, 0)
	}
}

func TestCacheStaysWithinItsLimit(t *testing.T) {
	longtest.Skip(t)
	missing := func(c *cache, dir meta.Ino, i int) {
		c.put(new(lookup(dir, fmt.Sprint("missing-", i))), &Reply{Errno: uint32(syscall.ENOENT), grants: []cachefs.Attr{{Ino: dir}}}, 0)
	}
	for name, flood := range map[string]func(*cache){
		"a million entries": func(c *cache) { putListing(c, meta.Root, 1_000_000) },
		"many directories": func(c *cache) {
			for dir := range meta.Ino(30_000) {
				putListing(c, 10*dir+1, 3)
			}
		},
		"missing names in few directories": func(c *cache) {
			for i := range 500_000 {
				missing(c, meta.Ino(1+i%7), i)
			}
		},
		"missing names in many directories": func(c *cache) {
			for i := range 100_000 {
				missing(c, meta.Ino(1+i), i)
			}
		},
	} {
		before, c := heapBytes(), newCache()
		flood(c)
		used := heapBytes() - before
		t.Logf("%s: %d KiB, estimated as %d", name, used>>10, c.bytes>>10)
		require.Less(t, used, cacheLimit, name)
		require.NotEmpty(t, c.inodes, name)
	}
}

func TestCachedListingResumesAnywhere(t *testing.T) {
	const files = 250
	c := newCache()
	putListing(c, meta.Root, files)
	for after := range uint64(files + 1) {
		r := readDir(meta.Root, after)
		r.Length = uint64(3 * direntSize(len("file-100")))
		reply, hit := c.get(&r)
		entries, err := reply.Entries()
		require.NoError(t, err)
		require.True(t, hit)
		require.Len(t, entries, int(min(3, files-after)))
		require.Equal(t, after+3 >= files, reply.End)
		for i, e := range entries {
			require.Equal(t, fmt.Sprint("file-", after+uint64(i)+1), e.Name)
		}
	}
	c.recall([]meta.Ino{meta.Root + 7})
	_, hit := c.get(new(lookup(meta.Root, "file-7")))
	require.False(t, hit, "a listed name is not missing just because its inode was recalled")
}
