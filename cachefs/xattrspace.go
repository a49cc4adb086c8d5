package cachefs

import (
	"bytes"
	"context"
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// xattrSpace is the part of the volume's size that extended attributes use. A volume without
// meta.XattrBytes is counted in steps, while it is in use.
type xattrSpace struct {
	bytes uint64
	// uncounted is the first key that bytes does not include yet, or nil if the count is complete.
	uncounted []byte
}

// putXattr sets an extended attribute and charges it to the volume. value is retained.
func (c *change) putXattr(ino meta.Ino, in *meta.Inode, name string, value []byte) error {
	key := meta.XattrKey(ino, name)
	if in.Flags&meta.FlagPlain == 0 {
		old, found, err := c.fs.view.get(key)
		if err != nil {
			return err
		} else if found {
			c.refundXattr(key, old)
		}
	}
	if c.fs.xattrs.includes(key) {
		c.xattrBytes += meta.XattrCharge(key, value)
	}
	if c.exceedsSize(c.counters.Used) {
		return syscall.ENOSPC
	}
	in.Flags &^= meta.FlagPlain
	c.set(key, value)
	return nil
}

// deleteXattr deletes an extended attribute that has the given value. key is retained.
func (c *change) deleteXattr(in *meta.Inode, key, value []byte) {
	if name := meta.XattrName(key); isACL(name) {
		in.Flags &^= aclFlag(name)
	}
	c.refundXattr(key, value)
	c.delete(key)
}

func (c *change) refundXattr(key, value []byte) {
	if c.fs.xattrs.includes(key) {
		c.xattrBytes -= min(c.xattrBytes, meta.XattrCharge(key, value))
	}
}

func (s *xattrSpace) includes(key []byte) bool {
	return s.uncounted == nil || bytes.Compare(key, s.uncounted) < 0
}

// storeXattrBytes adds the sum to the record, if it is complete.
func (c *change) storeXattrBytes() {
	switch key := meta.XattrKey(meta.Root, meta.XattrBytes); {
	case c.fs.xattrs.uncounted != nil:
	case c.xattrBytes == 0:
		c.delete(key)
	default:
		c.set(key, meta.EncodeXattrBytes(c.xattrBytes))
	}
}

// loadXattrSpace reads the sum, or else runs the first step of the count.
func (fs *FS) loadXattrSpace() error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	value, found, err := fs.view.get(meta.XattrKey(meta.Root, meta.XattrBytes))
	if err != nil {
		return err
	} else if found {
		fs.xattrs.bytes, err = meta.DecodeXattrBytes(value)
		return err
	}
	fs.xattrs.uncounted, _ = meta.AllXattrs()
	return fs.countXattrStep()
}

// finishXattrCount runs the remaining steps of the count.
func (fs *FS) finishXattrCount() {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	var err error
	for err == nil && fs.xattrs.uncounted != nil {
		if err = fs.yield(); err == nil || errors.Is(err, syscall.ENOSPC) { // counting needs no space
			err = fs.countXattrStep()
		}
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		fs.cfg.Logger.Error("cannot count the space of extended attributes until the sidecar restarts", "err", err)
	}
}

// countXattrStep counts the next attributes, and stores the sum after the last. fs.changeMu must be held.
func (fs *FS) countXattrStep() error {
	next, scanned := xattrSpace{bytes: fs.xattrs.bytes}, 0
	_, upper := meta.AllXattrs()
	err := fs.view.scan(fs.xattrs.uncounted, upper, func(key, value []byte) (bool, error) {
		if scanned >= scanStepBytes {
			next.uncounted = bytes.Clone(key)
			return false, nil
		}
		scanned += max(len(value), scanKeyBytes)
		next.bytes += meta.XattrCharge(key, value)
		return true, nil
	})
	if err != nil {
		return err
	}
	fs.mu.Lock()
	fs.xattrs = next
	if fs.mu.Unlock(); next.uncounted != nil || next.bytes == 0 {
		return nil
	}
	c := fs.begin(&Caller{})
	c.storeXattrBytes()
	if err := c.commit(nil); !errors.Is(err, syscall.ENOSPC) { // the next change of an attribute stores it
		return err
	}
	return nil
}
