package cachefs

import (
	"errors"
	"math"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// unseen is where the kernel may have content that no write has brought. What a program stores to a shared map is in pages of the kernel until
// they are written back, and it can store only where the kernel has a page, which it got by reading. Where the file has blocks nobody asks for
// more: the kernel's pages are what every reader gets. But a hole that was read may be none any more.
type cachedHoles struct {
	mu    sync.Mutex
	below meta.Ino          // a file below it that is not in holes may have any: another process answered the kernel, or holes was full
	holes map[meta.Ino]span // that were read since the kernel was asked
}

// span is [from, to) of a file, in bytes; nothing if both are equal.
type span struct{ from, to uint64 }

// maxUnseen bounds the files that unseen knows. Where there are more it forgets them, and takes all for read.
const maxTrackedFiles = 4096

// read notes that the kernel was given [from, to), which is in a hole.
func (u *cachedHoles) read(ino meta.Ino, from, to uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	s, ok := u.holes[ino]
	if !ok && ino < u.below {
		return
	}
	if s.from < s.to {
		from, to = min(from, s.from), max(to, s.to)
	}
	u.put(ino, span{from, to})
}

// of returns what may be unseen of a file.
func (u *cachedHoles) of(ino meta.Ino) span {
	u.mu.Lock()
	defer u.mu.Unlock()
	s, ok := u.holes[ino]
	if !ok && ino < u.below {
		return span{0, math.MaxInt64}
	}
	return s
}

// seen notes that the kernel is about to be asked for [from, to). What is before it stays unseen, and so does what is behind.
func (u *cachedHoles) seen(ino meta.Ino, from, to uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	s, ok := u.holes[ino]
	if !ok && ino < u.below {
		s = span{0, math.MaxInt64}
	}
	switch {
	case from > s.from && to < s.to: // the rest would be two
		return
	case from <= s.from:
		s.from = min(max(s.from, to), s.to)
	default:
		s.to = max(from, s.from)
	}
	if s.from == s.to && ino >= u.below {
		delete(u.holes, ino)
		return
	}
	u.put(ino, s)
}

func (u *cachedHoles) put(ino meta.Ino, s span) {
	if _, ok := u.holes[ino]; !ok && len(u.holes) >= maxTrackedFiles {
		u.below = math.MaxUint64
		clear(u.holes)
	}
	u.holes[ino] = s
}

// Unseen returns where the kernel may have content that was not written yet and would change the answer of Seek: from and to are equal if nowhere.
// Whoever asks for it asks the kernel next, since what is named here counts as seen from then on.
func (fs *FS) Unseen(ino meta.Ino, off uint64, whence uint32) (from, to uint64) {
	s := fs.cachedHoles.of(ino)
	if s.from == s.to {
		return 0, 0
	}
	from = off
	if whence == SeekHole {
		from, _ = fs.Seek(ino, off, SeekHole)
	}
	to, err := fs.Seek(ino, from, SeekData)
	if errors.Is(err, syscall.ENXIO) {
		to = s.to
	}
	if from, to = max(from, s.from), min(to, s.to); from >= to {
		return 0, 0
	}
	fs.cachedHoles.seen(ino, from, to)
	return from, to
}
