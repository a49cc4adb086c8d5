package cachefs

import "github.com/remora-storage/remora/cachefs/meta"

// changeObserver is the state of OnChange.
type changeObserver struct {
	changed func([]meta.Ino)
	inos    []meta.Ino // reused for each call
}

// OnChange registers a function that receives the inodes of each change, before a read can see that change. A
// change of a name includes the directory, and the inodes that lose and gain the name. The function must not
// block, call the FS or retain its argument.
func (fs *FS) OnChange(changed func([]meta.Ino)) {
	fs.lock()
	defer fs.unlock()
	fs.observer.changed = changed
}

func (c *change) report() {
	o := &c.fs.observer
	if o.changed == nil || len(c.inodes) == 0 {
		return
	}
	o.inos = o.inos[:0]
	for i := range c.inodes {
		o.inos = append(o.inos, c.inodes[i].ino)
	}
	o.changed(o.inos)
}
