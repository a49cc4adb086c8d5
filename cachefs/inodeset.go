package cachefs

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// inodeSet is a set of inode numbers. Because the numbers are allocated sequentially, it stores
// them as bitmaps of consecutive ranges. A million inodes take 150 KiB.
type inodeSet struct {
	mu   sync.RWMutex
	runs map[meta.Ino]*inodeRun
}

type inodeRun struct {
	n    int // number of bits that are set
	bits [runLength / 64]uint64
}

const runLength = 4096

func (s *inodeSet) has(ino meta.Ino) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.runs[ino/runLength]
	return r != nil && r.bits[ino%runLength/64]&(1<<(ino%64)) != 0
}

// set adds or removes an inode, and reports whether the set changed.
func (s *inodeSet) set(ino meta.Ino, in bool) (changed bool) {
	if s.has(ino) == in {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runs[ino/runLength]
	if r == nil {
		if !in {
			return false
		}
		if s.runs == nil {
			s.runs = map[meta.Ino]*inodeRun{}
		}
		r = &inodeRun{}
		s.runs[ino/runLength] = r
	}
	word, bit := &r.bits[ino%runLength/64], uint64(1)<<(ino%64)
	if *word&bit != 0 == in {
		return false
	}
	*word ^= bit
	if in {
		r.n++
	} else {
		r.n--
	}
	if r.n == 0 {
		delete(s.runs, ino/runLength)
	}
	return true
}
