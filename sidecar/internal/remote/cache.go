package remote

import (
	"container/list"
	"slices"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
)

const (
	// cacheLimit limits the memory of a cache, in bytes. The least recently used inodes are dropped, without a
	// message to the owner.
	cacheLimit = 16 << 20
	// inodeLimit limits the listing of one directory, and separately the responses about one inode.
	inodeLimit = cacheLimit / 4

	// These estimate the memory of an entry, apart from its names and data.
	inodeBytes    = 368
	nameBytes     = 112
	responseBytes = 160
)

// cache holds what the owner has granted on one connection. It is not safe for concurrent use, and its content
// is valid only under a lease (lease.go).
type cache struct {
	inodes   map[meta.Ino]*cachedInode
	names    map[entryName]*cachedInode
	used     list.List // of *cachedInode, most recently used first
	bytes    int
	recalled grants.Changes
}

type entryName struct {
	dir  meta.Ino
	name string
}

// cachedInode is everything that one grant covers.
type cachedInode struct {
	attr      cachefs.Attr
	names     []entryName           // those that lead to the inode
	responses map[question]response // missing names, extended attributes and a symlink's target
	listing   *cachedListing
	use       *list.Element

	bytes, responseBytes int // the second is part of the first
}

type question struct {
	op   Op
	name string
}

type response struct {
	errno uint32
	data  []byte
}

func newCache() *cache {
	return &cache{inodes: map[meta.Ino]*cachedInode{}, names: map[entryName]*cachedInode{}}
}

// cacheable reports whether the reply to a request can be covered by grants.
func (r *Request) cacheable() bool {
	switch r.Op {
	case OpLookup:
		return r.Name != "." && r.Name != ".."
	case OpReadDir:
		return r.Flags == 0
	}
	return r.Op == OpGetAttr || r.Op == OpReadlink || r.Op == OpGetXattr || r.Op == OpListXattr
}

// isLasting reports whether only a change of the inode can end an error.
func isLasting(errno uint32) bool {
	return slices.Contains([]syscall.Errno{0, syscall.ENOENT, syscall.ENODATA, syscall.EOPNOTSUPP}, syscall.Errno(errno))
}

// get returns the reply to a cacheable request. Its data must not be modified.
func (c *cache) get(r *Request) (reply Reply, ok bool) {
	in, named := c.inodes[r.Ino], false
	if r.Op == OpLookup {
		if found := c.names[entryName{r.Ino, r.Name}]; found != nil {
			in, named = found, true
		}
	}
	if in == nil {
		return reply, false
	}
	c.used.MoveToFront(in.use)
	switch {
	case named || r.Op == OpGetAttr:
		reply.Ino, reply.Inode, reply.Mapped = in.attr.Ino, in.attr.Inode, in.attr.Mapped
		return reply, true
	case r.Op == OpReadDir:
		return in.listing.page(r.Offset, r.Length)
	case r.Op == OpLookup && in.listing.lacks(r.Name):
		reply.Errno = uint32(syscall.ENOENT)
		return reply, true
	}
	saved, ok := in.responses[question{r.Op, r.Name}]
	reply.Errno, reply.Data = saved.errno, saved.data
	return reply, ok
}

// put stores the parts of a reply that its grants cover. since is c.recalled.Newest() from before the request
// was sent. A later recall may have overtaken the reply.
func (c *cache) put(r *Request, reply *Reply, since grants.Change) {
	granted := make(map[meta.Ino]*cachedInode, len(reply.grants))
	for _, a := range reply.grants {
		if c.recalled.Of(a.Ino) <= since {
			granted[a.Ino] = c.putInode(a)
		}
	}
	switch in := granted[r.Ino]; {
	case r.Op == OpLookup && reply.Errno == 0:
		c.putName(granted[reply.Ino], r.Ino, r.Name)
	case r.Op == OpReadDir:
		c.putPage(r, reply, granted)
	case r.Op != OpGetAttr && in != nil:
		c.putResponse(in, question{r.Op, strings.Clone(r.Name)}, response{reply.Errno, reply.Data})
	}
	for c.bytes > cacheLimit {
		c.drop(c.used.Back().Value.(*cachedInode))
	}
}

func (c *cache) putInode(a cachefs.Attr) *cachedInode {
	in := c.inodes[a.Ino]
	if in == nil {
		in = &cachedInode{}
		c.inodes[a.Ino], in.use = in, c.used.PushFront(in)
		c.charge(in, inodeBytes)
	}
	in.attr = a
	return in
}

// putName adds a name of an inode, which may be nil.
func (c *cache) putName(in *cachedInode, dir meta.Ino, name string) {
	if in == nil || c.names[entryName{dir, name}] == in {
		return
	}
	key := entryName{dir, strings.Clone(name)}
	c.names[key], in.names = in, append(in.names, key)
	c.charge(in, nameBytes+len(name))
}

func (c *cache) putResponse(in *cachedInode, q question, r response) {
	if in.responses == nil || in.responseBytes > inodeLimit {
		c.charge(in, -in.responseBytes)
		in.responses, in.responseBytes = map[question]response{}, 0
	}
	if _, known := in.responses[q]; !known {
		n := responseBytes + len(q.name) + len(r.data)
		if len(in.responses) == 0 {
			n += 3 * responseBytes // a map has space for eight entries
		}
		in.responseBytes += n
		c.charge(in, n)
	}
	in.responses[q] = r
}

func (c *cache) putPage(r *Request, reply *Reply, granted map[meta.Ino]*cachedInode) {
	entries, err := reply.Entries()
	if err != nil || reply.Errno != 0 {
		return
	}
	for _, e := range entries {
		if e.Name != "." && e.Name != ".." {
			c.putName(granted[e.Ino], r.Ino, e.Name)
		}
	}
	if dir := granted[r.Ino]; dir != nil {
		before := dir.listing.bytes()
		dir.listing = dir.listing.extend(r.Offset, reply, entries)
		c.charge(dir, dir.listing.bytes()-before)
	}
}

func (c *cache) charge(in *cachedInode, bytes int) {
	in.bytes, c.bytes = in.bytes+bytes, c.bytes+bytes
}

// recall drops some inodes, and returns the directories among them.
func (c *cache) recall(inos []meta.Ino) (dirs []meta.Ino) {
	c.recalled.Add(inos)
	for _, ino := range inos {
		if in := c.inodes[ino]; in != nil {
			if c.drop(in); in.attr.Mode&syscall.S_IFMT == syscall.S_IFDIR {
				dirs = append(dirs, ino)
			}
		}
	}
	return dirs
}

func (c *cache) drop(in *cachedInode) {
	for _, name := range in.names {
		if c.names[name] == in { // the name can have been replaced before the recall has arrived
			delete(c.names, name)
		}
	}
	delete(c.inodes, in.attr.Ino)
	c.used.Remove(in.use)
	c.bytes -= in.bytes
}
