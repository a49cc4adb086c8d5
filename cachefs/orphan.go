package cachefs

import (
	"errors"
	"maps"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// AddKernelRef counts a reference that a LOOKUP, CREATE, LINK or READDIRPLUS response gave to the
// kernel. It does nothing after AskKernel has been called.
func (fs *FS) AddKernelRef(ino meta.Ino) {
	fs.reaper.addRef(ino)
}

// Forget releases n kernel references. An unlinked inode is removed when no references remain.
//
// After AskKernel, references are not counted and the kernel is queried instead. Counts would cost
// memory for every cached file and would be lost in a restart. Also, a FORGET that was queued
// before the kernel looked up the inode again does not release the last reference.
func (fs *FS) Forget(ino meta.Ino, n uint64) {
	fs.reaper.dropRefs(ino, n)
}

// AskKernel registers a function that reports whether the kernel still references an inode. It must
// be called before the first request is served. known may block until other requests are served.
func (fs *FS) AskKernel(known func(meta.Ino) bool) {
	fs.reaper.setKnown(known)
}

// TookOver is like AskKernel, for a mount that another process served before. It also removes, in
// the background, the unlinked files that the kernel no longer references. This is needed because
// FORGET has no response, so a FORGET that the previous process read before it crashed is never
// re-sent.
func (fs *FS) TookOver(known func(meta.Ino) bool) {
	fs.AskKernel(known)
	fs.reaper.reapInherited()
}

// removeOrphan runs the first step of removing an unlinked inode, which suffices unless it is large.
func (fs *FS) removeOrphan(ino meta.Ino) error {
	if err := fs.paceSteps(); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if fs.steps.claimed[ino] != nil {
		fs.reaper.continueSoon(ino, true)
		return nil
	}
	return fs.beginRemoval(ino)
}

// beginRemoval is like removeOrphan, for a caller that holds fs.changeMu. The file must be unclaimed.
func (fs *FS) beginRemoval(ino meta.Ino) error {
	more, err := fs.freeStep(&freeing{ino: ino, remove: true})
	if more && err == nil {
		fs.reaper.continueSoon(ino, true)
	}
	return err
}

// finishOrphan runs all remaining steps of a removal or a truncation.
func (fs *FS) finishOrphan(ino meta.Ino, remove bool) error {
	if err := fs.paceSteps(); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if !remove {
		return fs.claim(ino)
	}
	fs.awaitUnclaimed(ino)
	return fs.free(ino, true)
}

// free calls freeStep until nothing is left. fs.changeMu must be held, and is released between steps.
func (fs *FS) free(ino meta.Ino, remove bool) error {
	for f := (freeing{ino: ino, remove: remove}); ; {
		if more, err := fs.freeStep(&f); err != nil || !more {
			return err
		}
		if err := fs.yieldFile(ino); err != nil {
			return err
		}
	}
}

// freeing is a removal or a truncation. It is valid as long as its file stays claimed.
type freeing struct {
	ino    meta.Ino
	remove bool
	xattr  string // the attributes before this name are deleted
}

// freeStep frees the next chunks past the end of a file, in one record. If f.remove is true, it
// truncates an unlinked file to size 0, and deletes the inode in the last step. fs.changeMu must be
// held.
func (fs *FS) freeStep(f *freeing) (more bool, err error) {
	ino, remove := f.ino, f.remove
	in, err := fs.view.inode(ino)
	if err != nil || remove && in.Nlink > 0 {
		return false, err
	}
	c, from := fs.begin(&Caller{}), max(fs.unfinished[ino], chunks(in.Size))
	if remove {
		c.editReservation(ino, fs.reservations[ino].releaseAll())
		if in.Size > 0 && in.Flags&meta.FlagInline == 0 {
			in.Size, from = 0, 0
		}
	}
	next, err := c.freeChunks(ino, &in, from)
	switch more = next != 0; {
	case err != nil:
	case more:
		c.setInode(ino, in)
	case remove:
		f.xattr, err = c.removeInode(ino, &in, f.xattr)
		more = f.xattr != ""
	case in.Nlink > 0:
		c.delete(meta.OrphanKey(ino))
		c.setInode(ino, in)
	case len(c.rec.Muts) > 0:
		c.setInode(ino, in)
	}
	if err == nil && len(c.rec.Muts) > 0 {
		err = c.commitStep(nil)
	}
	if err != nil {
		return false, err
	}
	if delete(fs.unfinished, ino); next != 0 {
		fs.unfinished[ino] = next
	}
	return more, nil
}

// removeInode deletes an inode with its inline data, extended attributes and orphan marker, unless
// deleteXattrs leaves a next attribute. The inode's chunks must already be freed.
func (c *change) removeInode(ino meta.Ino, in *meta.Inode, xattr string) (next string, err error) {
	if next, err = c.deleteXattrs(ino, in, xattr); err != nil || next != "" {
		c.setInode(ino, *in)
		return next, err
	}
	if in.Flags&meta.FlagInline != 0 {
		if err := c.use(-int64(in.Size)); err != nil {
			return "", err
		}
		c.delete(meta.InlineKey(ino))
	}
	c.delete(meta.OrphanKey(ino))
	c.deleteInode(ino)
	return "", nil
}

// resumeOrphans continues the work of a previous process. It always finishes truncations. It removes
// unlinked files only in a new session, because otherwise they may still be open. It runs about one
// stepWindow itself, and leaves the rest to the reaper.
func (fs *FS) resumeOrphans() error {
	kinds, err := fs.orphans()
	if err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	for i, ino := range slices.Sorted(maps.Keys(kinds)) {
		remove, more := kinds[ino] == meta.OrphanUnlinked && fs.cfg.NewSession, true
		fs.unfinished[ino] = 0 // the marker of an unlinked file hides that of a truncation
		f := freeing{ino: ino, remove: remove}
		for err = nil; more && err == nil && i < stepWindow && fs.steps.last == 0; {
			more, err = fs.freeStep(&f)
		}
		switch {
		case errors.Is(err, syscall.ENOSPC):
			fs.reaper.retryLater(ino, remove)
		case err != nil:
			return err
		case more:
			fs.reaper.continueSoon(ino, remove)
		}
	}
	return nil
}

// FinishOrphans completes the removals and truncations that Open has left to the background. It is for
// an owner that serves no mount, because it also removes unlinked files that are open.
func (fs *FS) FinishOrphans() error {
	kinds, err := fs.orphans()
	for ino, kind := range kinds {
		if err := fs.finishOrphan(ino, kind == meta.OrphanUnlinked); err != nil && !errors.Is(err, syscall.ESTALE) {
			return err
		}
	}
	return err
}

// orphans returns the inodes whose removal or truncation is pending.
func (fs *FS) orphans() (map[meta.Ino]meta.OrphanKind, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	kinds := map[meta.Ino]meta.OrphanKind{}
	lower, upper := meta.OrphanRange()
	err := fs.readScanner().scan(lower, upper, func(key, value []byte) (bool, error) {
		if len(value) == 1 {
			kinds[meta.OrphanIno(key)] = meta.OrphanKind(value[0])
		}
		return true, nil
	})
	return kinds, err
}
