package grants

import "github.com/remora-storage/remora/cachefs/meta"

// Change is the number of a change. The first is 1.
type Change uint64

// Changes remembers the newest change of each inode. Inodes share entries, so it can report a newer one. It is
// not safe for concurrent use.
type Changes struct {
	newest Change
	byIno  [2048]Change
}

// Add records a change of some inodes.
func (c *Changes) Add(inos []meta.Ino) {
	c.newest++
	for _, ino := range inos {
		c.byIno[int(ino%meta.Ino(len(c.byIno)))] = c.newest
	}
}

// Newest returns the newest change of any inode.
func (c *Changes) Newest() Change { return c.newest }

// Of returns the newest change of an inode, or a later one.
func (c *Changes) Of(ino meta.Ino) Change { return c.byIno[int(ino%meta.Ino(len(c.byIno)))] }
