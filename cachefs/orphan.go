package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Remembered counts a reference that an answer gave (LOOKUP, CREATE, LINK, READDIRPLUS), where nobody can be asked.
func (fs *FS) AddKernelRef(ino meta.Ino) {
	fs.reaper.addRef(ino)
}

// Forget gives back n references of the kernel. When none is left, an inode without a name is removed.
//
// The kernel's counts are not kept here, since it can be asked (AskKernel): they would be memory for each file that it knows, they
// would die with a process, and a Forget that was queued before the kernel looked the inode up again is not the last one.
func (fs *FS) Forget(ino meta.Ino, n uint64) {
	fs.reaper.dropRefs(ino, n)
}

// AskKernel says how to ask the kernel whether it knows an inode. It is called before the first request is served. known may wait for
// requests to be served.
func (fs *FS) AskKernel(known func(meta.Ino) bool) {
	fs.reaper.setKnown(known)
}

// TookOver is AskKernel where the kernel knows inodes that another process told it. Unlinked files that it does not know any more are
// removed in the background: a FORGET has no answer, so one that the other process had read is lost with it.
func (fs *FS) TookOver(known func(meta.Ino) bool) {
	fs.AskKernel(known)
	fs.reaper.reapInherited()
}

func (fs *FS) removeOrphan(ino meta.Ino) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	in, err := fs.view.inode(ino)
	if err != nil || in.Nlink > 0 {
		return err
	}
	if _, err = fs.freePastEOF(ino, true); err == nil {
		delete(fs.unfinished, ino)
	}
	return err
}

// beforeGrowth returns the inode of a file that may be about to be larger: with nothing behind its end. fs.mu must be held.
func (fs *FS) beforeGrowth(ino meta.Ino, in meta.Inode, size uint64) (meta.Inode, error) {
	if size <= in.Size || !fs.unfinished[ino] {
		return in, nil
	}
	if err := fs.endTruncate(ino); err != nil {
		return in, err
	}
	return fs.view.inode(ino)
}

// endTruncate frees what an unfinished truncation has left behind the end of a file. fs.mu must be held.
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

// finishOrphans ends what another process began: truncations always, removals only of another session, because files of this one
// may still be open. What finds no space is ended later.
func (fs *FS) finishOrphans() error {
	kinds, err := fs.orphans()
	if err != nil {
		return err
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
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

// orphans lists what is to be removed or cut.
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
