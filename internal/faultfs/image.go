package faultfs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// Cut is a kind of crash that Image simulates.
type Cut uint8

// The first two kinds are process crashes. The others are power cuts, which keep all synced changes
// and differ in which unsynced changes survive.
const (
	Killed        Cut = iota // all changes remain, and unsynced changes stay unsynced
	KilledWriting            // like Killed, but the process dies partway through a write
	LoseAll                  // no unsynced change survives
	KeepAll                  // all unsynced changes survive
	TornLast                 // all unsynced changes survive, but the last write is torn
	SomeSectors              // random sectors survive, and a prefix of each directory's changes
	// With SomeBlocks, random 4 KiB blocks survive, and a prefix of all directory changes, as on a
	// journaling file system.
	SomeBlocks
	Cuts
)

var cutNames = [Cuts]string{"killed", "killed-writing", "lose-all", "keep-all", "torn-last", "some-sectors", "some-blocks"}

func (c Cut) String() string { return cutNames[c] }

// Power reports whether the cut is a power cut.
func (c Cut) Power() bool { return c > KilledWriting }

// Image returns a new disk with the state that a crash at this point would leave. op is the write
// that KilledWriting tears.
func (f *FS) Image(rng *rand.Rand, cut Cut, op *Op) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	seed := rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64()))
	img := &FS{rng: seed, locks: map[string]bool{}, limit: f.limit}
	c := &copier{fs: f, rng: rng, cut: cut, keep: 5 + rng.IntN(90), until: rng.Int64N(f.names + 1), done: map[*node]*node{}}
	switch {
	case cut == KilledWriting && op != nil && op.undo != nil:
		c.tear = op.undo
	case cut == TornLast:
		c.tear = f.last
	}
	if c.tear != nil {
		c.torn = c.tear.off + int64(rng.IntN(c.tear.len+1))
	}
	img.root = c.copy(f.root)
	img.count(img.root)
	return img
}

// count recomputes the link counts and the used pages of everything below dir.
func (f *FS) count(dir *node) {
	for _, n := range dir.names {
		if n.links++; n.isDir() {
			f.count(n)
		} else if n.links == 1 {
			f.used += n.pages()
		}
	}
}

// copier builds a crash image.
type copier struct {
	fs    *FS
	rng   *rand.Rand
	cut   Cut
	keep  int   // percentage of unsynced sectors or blocks that survive
	until int64 // the last directory change that survives with SomeBlocks
	tear  *undo
	torn  int64 // file offset at which the torn write ends
	done  map[*node]*node
}

func (c *copier) copy(n *node) *node {
	if to := c.done[n]; to != nil {
		return to
	}
	if !n.isDir() {
		to := c.file(n)
		c.done[n] = to
		return to
	}
	to := newDir()
	c.done[n] = to
	if c.cut.Power() {
		c.fill(to.names, c.names(n))
		to.diskNames = maps.Clone(to.names)
		return to
	}
	c.fill(to.names, n.names)
	c.fill(to.diskNames, n.diskNames)
	for _, p := range n.pending {
		if p.to != nil {
			p.to = c.copy(p.to)
		}
		to.pending = append(to.pending, p)
	}
	return to
}

func (c *copier) fill(to, from map[string]*node) {
	for _, name := range slices.Sorted(maps.Keys(from)) {
		to[name] = c.copy(from[name])
	}
}

// names returns the entries that a directory has after a power cut.
func (c *copier) names(n *node) map[string]*node {
	names := maps.Clone(n.diskNames)
	first := n.pending
	switch c.cut {
	case LoseAll:
		first = nil
	case SomeSectors:
		first = first[:c.rng.IntN(len(first)+1)]
	case SomeBlocks:
		for i := range first {
			if first[i].at > c.until {
				first = first[:i]
				break
			}
		}
	}
	for _, p := range first {
		change(names, p)
	}
	return names
}

func (c *copier) file(n *node) *node {
	to := newFile()
	if !c.cut.Power() {
		to.now, to.disk = slices.Clone(n.now), slices.Clone(n.disk)
		to.size, to.diskSize, to.dirty, to.sizeDirty = n.size, n.diskSize, maps.Clone(n.dirty), n.sizeDirty
		c.undo(n, to)
		return to
	}
	to.now, to.size = slices.Clone(n.disk), n.diskSize
	switch c.cut {
	case KeepAll, TornLast:
		for i := range n.dirty {
			c.put(to, i, n.pageAt(i), 0, pageSize)
		}
		if n.sizeDirty {
			to.size = n.size
		}
		c.undo(n, to)
	case SomeSectors, SomeBlocks:
		c.some(n, to)
	}
	to.disk, to.diskSize = slices.Clone(to.now), to.size
	return to
}

func (n *node) pageAt(i int) *page {
	if i < len(n.now) {
		return n.now[i]
	}
	return nil
}

// some copies a random subset of a file's dirty sectors or blocks into the image.
func (c *copier) some(n, to *node) {
	atom := sectorSize
	if c.cut == SomeBlocks {
		atom = pageSize
	}
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		for at := 0; at < pageSize; at += atom {
			if c.rng.IntN(100) < c.keep {
				c.put(to, i, n.pageAt(i), at, at+atom)
				to.size = max(to.size, min(n.size, int64(i)*pageSize+int64(at+atom)))
			}
		}
	}
	if n.sizeDirty && c.rng.IntN(100) < c.keep {
		to.size = n.size
	}
}

// put copies the bytes [from, to) of page p into page i of n. A nil page is a hole.
func (c *copier) put(n *node, i int, p *page, from, to int) {
	if i >= len(n.now) {
		n.now = append(n.now, make([]*page, i+1-len(n.now))...)
	}
	if from == 0 && to == pageSize {
		n.now[i] = p
		return
	}
	fresh := new(page)
	if n.now[i] != nil {
		*fresh = *n.now[i]
	}
	if p == nil {
		p = new(page)
	}
	copy(fresh[from:to], p[from:to])
	n.now[i] = fresh
}

// undo reverts the end of the torn write, in the pages that have not been modified or synced since.
func (c *copier) undo(n, to *node) {
	u := c.tear
	if u == nil || u.n != n {
		return
	}
	for k := range u.put {
		i := u.first + k
		if i >= len(to.now) || to.now[i] != u.put[k] || c.cut == TornLast && !n.dirty[i] {
			continue
		}
		at := int(min(max(c.torn-int64(i)*pageSize, 0), pageSize))
		if at == pageSize {
			continue
		}
		c.put(to, i, u.old[k], at, pageSize)
		if to.now[i] == nil {
			delete(to.dirty, i)
		}
	}
	if n.size == u.off+int64(u.len) && n.sizeDirty {
		to.size = max(u.size, c.torn)
	}
}

// String lists all files with their unsynced state, for debugging.
func (f *FS) String() string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := ""
	var walk func(path string, n *node)
	walk = func(path string, n *node) {
		if !n.isDir() {
			out += fmt.Sprintf("%s: %d bytes (%d on disk), %d pages, %d dirty\n", path, n.size, n.diskSize, n.pages(), len(n.dirty))
			return
		}
		for _, p := range n.pending {
			out += fmt.Sprintf("%s/: %d: %s -> %s not synced\n", path, p.at, p.from, p.name)
		}
		for _, name := range slices.Sorted(maps.Keys(n.names)) {
			walk(path+"/"+name, n.names[name])
		}
	}
	walk("", f.root)
	return out
}
