package fsx

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// node is a file of any type in the model of a tree. Hard links to a file share one node.
type node struct {
	ID       int               // identifies hard links, also in a saved model
	Mode     uint32            // file type and permission bits
	UID, GID uint32            // owner and group
	Links    int               // link count of a non-directory
	Data     []byte            // file content, or symlink target
	Xattrs   map[string][]byte // extended attributes, by name
	Mtime    int64             // nanoseconds set by utimensat; 0 if unset or changed since
	Kids     map[string]*node  // entries of a directory
}

func (n *node) dir() bool     { return n.Mode&unix.S_IFMT == unix.S_IFDIR }
func (n *node) regular() bool { return n.Mode&unix.S_IFMT == unix.S_IFREG }

// nlink returns the link count that stat(2) must report.
func (n *node) nlink() int {
	if !n.dir() {
		return n.Links
	}
	links := 2
	for _, kid := range n.Kids {
		if kid.dir() {
			links++
		}
	}
	return links
}

// spot is a name in a directory of the model. Its node is nil if the name does not exist.
type spot struct {
	parent *node
	name   string
	path   string // full path, for system calls
	node   *node
}

// tree is a directory tree that only one process changes, together with its model.
type tree struct {
	root  string // path of the top directory
	top   *node
	r     *rand.Rand
	next  int // ID of the next node
	count int // number of nodes that have at least one name
	open  []*unlinkedFile
	calls map[string]int
	last  []string // recent operations, oldest first
}

// unlinkedFile is a file that is still open after being unlinked.
type unlinkedFile struct {
	fd   int
	node *node
}

const (
	fewNodes  = 60  // trees with fewer nodes tend to grow
	manyNodes = 160 // trees with more nodes tend to shrink
)

// pool holds the entry names. It is small, so that names often collide, and includes some unusual
// names.
var pool = append([]string{"with space", "new\nline", "not\xff\xfeUTF-8", strings.Repeat("n", 255), "…ü日本", ".hidden", "*"},
	strings.Split("abcdefgh", "")...)

func newTree(root string, seed uint64) *tree {
	return &tree{root: root, r: rand.New(rand.NewPCG(seed, 4)), next: 1, calls: map[string]int{},
		top: &node{Mode: unix.S_IFDIR | 0o755, Kids: map[string]*node{}}}
}

// spot picks a random name in a random directory. The name may not exist.
func (t *tree) spot() spot {
	dir, at := t.top, t.root
	for t.r.IntN(3) > 0 { // descend into a subdirectory
		var dirs []string
		for _, name := range slices.Sorted(maps.Keys(dir.Kids)) {
			if dir.Kids[name].dir() && name != largeDir {
				dirs = append(dirs, name)
			}
		}
		if len(dirs) == 0 || strings.Count(at[len(t.root):], "/") > 7 {
			break
		}
		name := dirs[t.r.IntN(len(dirs))]
		dir, at = dir.Kids[name], at+"/"+name
	}
	return t.in(dir, at, pool[t.r.IntN(len(pool))])
}

func (t *tree) in(dir *node, at, name string) spot {
	return spot{parent: dir, name: name, path: at + "/" + name, node: dir.Kids[name]}
}

// existing picks a random existing entry whose node satisfies accept. It returns false if 20
// attempts find none.
func (t *tree) existing(accept func(*node) bool) (spot, bool) {
	for range 20 {
		if s := t.spot(); s.node != nil && accept(s.node) {
			return s, true
		}
	}
	return spot{}, false
}

func anyNode(*node) bool { return true }

// make adds a new node to the model under the unused name s.
func (t *tree) make(s spot, mode uint32) *node {
	n := &node{ID: t.next, Mode: mode, Links: 1, Xattrs: map[string][]byte{}}
	if n.dir() {
		n.Kids = map[string]*node{}
	}
	t.next++
	t.count++
	t.enter(s, n)
	return n
}

// enter links a node into the model under the name s.
func (t *tree) enter(s spot, n *node) {
	s.parent.Kids[s.name] = n
	s.parent.Mtime = 0
}

// remove removes the name s from the model.
func (t *tree) remove(s spot) {
	delete(s.parent.Kids, s.name)
	s.parent.Mtime = 0
	if s.node.Links--; s.node.dir() || s.node.Links == 0 {
		t.count--
	}
}

// above reports whether n is dir or an ancestor of dir.
func above(n, dir *node) bool {
	if n == dir {
		return true
	}
	for _, kid := range n.Kids {
		if kid.dir() && above(kid, dir) {
			return true
		}
	}
	return false
}

// did records an operation for the failure report.
func (t *tree) did(call string, paths ...string) {
	t.calls[call]++
	for i, p := range paths {
		if p = strings.TrimPrefix(p, path.Clean(t.root)); len(p) > 40 {
			p = p[:18] + "..." + p[len(p)-18:]
		}
		paths[i] = p
	}
	t.last = append(t.last, fmt.Sprintf("%s %q", call, paths))
	if len(t.last) > 400 {
		t.last = slices.Clone(t.last[200:])
	}
}
