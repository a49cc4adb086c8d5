package session

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// unusedOrphans returns those of some unlinked inodes that the owner may remove. The kernel keeps an
// inode for as long as it caches a name of it, which no longer exists. It is therefore asked to drop
// such inodes first. Before Linux 6.18 it cannot, and only the open files are known to be in use.
func (s *Session) unusedOrphans(inos []meta.Ino) []meta.Ino {
	t := s.remote.inodes
	t.mu.Lock()
	earlier := t.naming
	t.naming = &sync.WaitGroup{}
	t.mu.Unlock()
	earlier.Wait()
	inos = slices.DeleteFunc(inos, t.isOpen)
	if canPrune := s.prune(inos); canPrune || t.inherited {
		inos = slices.DeleteFunc(inos, s.known)
	}
	return slices.DeleteFunc(inos, func(ino meta.Ino) bool { return !t.release(ino) })
}

func (t *remoteInodes) isOpen(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.opened[ino]) > 0
}

// release makes later opens of a file fail, unless it is open. It reports whether it did.
func (t *remoteInodes) release(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.opened[ino]) > 0 {
		return false
	} else if in := t.byIno[ino]; in != nil {
		in.released = true
	}
	return true
}

// prune makes the kernel drop the unused ones of some inodes, and reports whether it supports that.
func (s *Session) prune(inos []meta.Ino) bool {
	const notifyPrune = 9
	body := make([]byte, 16, 24) // count, padding, spare
	if s.notify(notifyPrune, body) != nil {
		return false
	}
	body[0] = 1
	for _, ino := range inos {
		if s.known(ino) {
			s.notifyAndWait(notification(notifyPrune, binary.LittleEndian.AppendUint64(body, uint64(ino))), noLimit)
		}
	}
	return true
}
