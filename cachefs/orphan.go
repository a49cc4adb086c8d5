package cachefs

import (
	"errors"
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

func (fs *FS) removeOrphan(ino meta.Ino) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return fs.removeOrphanLocked(ino)
}

func (fs *FS) removeOrphanLocked(ino meta.Ino) error {
	in, err := fs.view.inode(ino)
	if err != nil || in.Nlink > 0 {
		return err
	}
	if _, err = fs.freePastEOF(ino, true); err == nil {
		delete(fs.unfinished, ino)
	}
	return err
}

// beforeGrowth finishes a pending truncation if the file is about to grow to size, so that old data
// cannot reappear. It returns the updated inode. fs.changeMu must be held.
func (fs *FS) beforeGrowth(ino meta.Ino, in meta.Inode, size uint64) (meta.Inode, error) {
	if size <= in.Size || !fs.unfinished[ino] {
		return in, nil
	}
	if err := fs.endTruncate(ino); err != nil {
		return in, err
	}
	return fs.view.inode(ino)
}

// endTruncate frees the chunks that an unfinished truncation left past EOF. fs.changeMu must be held.
func (fs *FS) endTruncate(ino meta.Ino) error {
	if !fs.unfinished[ino] {
		return nil
	}
	_, err := fs.freePastEOF(ino, false)
	if err == nil {
		delete(fs.unfinished, ino)
	}
	return err
}

// finishOrphans completes the work of a previous process. It always finishes truncations. It
// removes unlinked files only in a new session, because otherwise they may still be open. Work that
// fails with ENOSPC is retried later.
func (fs *FS) finishOrphans() error {
	kinds, err := fs.orphans()
	if err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	for ino, kind := range kinds {
		remove := kind == meta.OrphanUnlinked && fs.cfg.NewSession
		if !remove {
			if kind == meta.OrphanUnlinked {
				if hasChunksPastEOF, err := fs.view.hasChunksPastEOF(ino); err != nil {
					return err
				} else if !hasChunksPastEOF {
					continue
				}
			}
			fs.unfinished[ino] = true
		}
		_, err := fs.freePastEOF(ino, remove)
		switch {
		case errors.Is(err, syscall.ENOSPC):
			fs.reaper.retryLater(ino, remove)
		case err != nil:
			return err
		default:
			delete(fs.unfinished, ino)
		}
	}
	return nil
}

// orphans returns the inodes whose removal or truncation is pending.
func (fs *FS) orphans() (map[meta.Ino]meta.OrphanKind, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	kinds := map[meta.Ino]meta.OrphanKind{}
	lower, upper := meta.OrphanRange()
	err := fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		if len(value) == 1 {
			kinds[meta.OrphanIno(key)] = meta.OrphanKind(value[0])
		}
		return true, nil
	})
	return kinds, err
}
