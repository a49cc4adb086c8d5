package remote

import (
	"slices"
	"syscall"

	"github.com/anishathalye/porcupine"

	"github.com/remora-storage/remora/cachefs/meta"
)

// state is the sequential specification of the files that the simulation uses.
type state struct {
	files   [3]meta.Ino // the inode of each name, or 0
	parents [2]int      // where each directory is: 0 for the root, or 1 plus the other's index
	size    uint64      // of the file that is appended to
	holder  uint64      // of the lock, or 0
}

// step is one call in a history.
type step interface {
	// part groups the steps that affect each other.
	part() int
	// apply changes the state, and reports whether the call could have had this result.
	apply(*state, *Result) bool
}

type (
	createStep  struct{ name int }
	lookupStep  struct{ name int }
	unlinkStep  struct{ name int }
	renameStep  struct{ from, to int }
	moveDirStep struct{ dir, from, to int }
	appendStep  struct{}
	sizeStep    struct{}
	unlockStep  struct{}
	lockStep    struct {
		owner uint64
		waits bool
	}
)

const parts = 4

func (createStep) part() int  { return 0 }
func (lookupStep) part() int  { return 0 }
func (unlinkStep) part() int  { return 0 }
func (renameStep) part() int  { return 0 }
func (moveDirStep) part() int { return 1 }
func (appendStep) part() int  { return 2 }
func (sizeStep) part() int    { return 2 }
func (lockStep) part() int    { return 3 }
func (unlockStep) part() int  { return 3 }

func fails(r *Result, with syscall.Errno) bool { return r.Errno == uint32(with) }

func (c createStep) apply(s *state, r *Result) bool {
	if s.files[c.name] != 0 {
		return fails(r, syscall.EEXIST)
	}
	unused := !slices.Contains(s.files[:], r.Ino)
	s.files[c.name] = r.Ino
	return r.Errno == 0 && unused
}

func (c lookupStep) apply(s *state, r *Result) bool {
	return r.Ino == s.files[c.name] && (r.Ino != 0 || fails(r, syscall.ENOENT))
}

func (c unlinkStep) apply(s *state, r *Result) bool {
	if s.files[c.name] == 0 {
		return fails(r, syscall.ENOENT)
	}
	s.files[c.name] = 0
	return r.Errno == 0
}

func (c renameStep) apply(s *state, r *Result) bool {
	moved := s.files[c.from]
	if moved == 0 {
		return fails(r, syscall.ENOENT)
	}
	s.files[c.from] = 0
	s.files[c.to] = moved
	return r.Errno == 0
}

func (c moveDirStep) apply(s *state, r *Result) bool {
	switch {
	case s.parents[c.dir] != c.from:
		return fails(r, syscall.ENOENT)
	case c.to != 0 && s.parents[c.to-1] == c.dir+1:
		return fails(r, syscall.EINVAL)
	}
	s.parents[c.dir] = c.to
	return r.Errno == 0
}

func (appendStep) apply(s *state, r *Result) bool {
	s.size += r.Value
	return r.Errno == 0 && r.Value == tokenSize
}

func (sizeStep) apply(s *state, r *Result) bool { return r.Errno == 0 && r.Inode.Size == s.size }

func (c lockStep) apply(s *state, r *Result) bool {
	if s.holder != 0 {
		return !c.waits && fails(r, syscall.EAGAIN)
	}
	s.holder = c.owner
	return r.Errno == 0
}

func (unlockStep) apply(s *state, r *Result) bool {
	s.holder = 0
	return r.Errno == 0
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, call, result any) (bool, any) {
		s := before.(state)
		possible := call.(step).apply(&s, result.(*Result))
		return possible, s
	},
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byPart := make([][]porcupine.Operation, parts)
		for _, op := range history {
			part := op.Input.(step).part()
			byPart[part] = append(byPart[part], op)
		}
		return byPart
	},
}
