package cachefs

import (
	"maps"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// No single kernel knows whether an unlinked file of a shared volume is still open. The FS therefore
// removes none by itself: its caller asks the clients, and then calls Reap.

// maxUnnamed limits the O_TMPFILE files of a volume that have no name yet, so that the record that ends
// a client is bounded.
const maxUnnamed = 8192

// Orphan is an inode without a name.
type Orphan struct {
	Ino meta.Ino
	// Creator is set for an O_TMPFILE file that has never had a name. No other client can know it.
	Creator *Client
}

// Orphans returns the unlinked inodes of a shared volume.
func (fs *FS) Orphans() []Orphan {
	fs.reaper.mu.Lock()
	inos := slices.Collect(maps.Keys(fs.reaper.unlinked))
	fs.reaper.mu.Unlock()
	if len(inos) == 0 {
		return nil
	}
	all := make([]Orphan, len(inos))
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	for i, ino := range inos {
		all[i] = Orphan{ino, fs.clients.unnamed[ino]}
	}
	return all
}

// Reap removes an orphan that no client uses, unless it has been given a name since. The removal of a
// large file continues in the background, and Orphans returns the file until that is complete.
func (fs *FS) Reap(o Orphan) error {
	if err := fs.paceSteps(); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if fs.clients.unnamed[o.Ino] != o.Creator || fs.steps.claimed[o.Ino] != nil {
		return nil
	}
	return fs.beginRemoval(o.Ino)
}

// NextIno returns a number that is above those of all existing inodes.
func (fs *FS) NextIno() meta.Ino {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return meta.Ino(fs.counters.NextIno)
}

// adoptOrphans makes Orphans return the unlinked inodes that earlier owners have left.
func (fs *FS) adoptOrphans() error {
	fs.reaper.setKnown(func(meta.Ino) bool { return false }) // no references are counted
	orphans, err := fs.orphans()
	for ino, kind := range orphans {
		if kind == meta.OrphanUnlinked {
			fs.reaper.setLinked(ino, false)
		}
	}
	return err
}

// markUnnamed records that the caller may give a name to a new file without one.
func (c *change) markUnnamed(ino meta.Ino) error {
	cl := c.caller.Client
	if !c.fs.otherKernels(c.caller) {
		return nil
	} else if len(c.fs.clients.unnamed) >= maxUnnamed {
		return syscall.ENFILE
	}
	c.set(cl.fileKey(kindUnnamed, ino), []byte{})
	c.unnamed = append(c.unnamed, Orphan{ino, cl})
	return nil
}

// forgetUnnamed undoes markUnnamed, if it applies to the file.
func (c *change) forgetUnnamed(ino meta.Ino) {
	if cl := c.fs.clients.unnamed[ino]; cl != nil {
		c.delete(cl.fileKey(kindUnnamed, ino))
		c.unnamed = append(c.unnamed, Orphan{Ino: ino})
	}
}

// refreshClients applies a change that has been appended to the table of clients.
func (c *change) refreshClients() {
	for _, o := range c.unnamed {
		if c.fs.clients.unnamed[o.Ino] = o.Creator; o.Creator == nil {
			delete(c.fs.clients.unnamed, o.Ino)
		}
	}
	if cl := c.caller.Client; cl != nil {
		c.fs.saveResponse(cl, c.rec)
	}
}
