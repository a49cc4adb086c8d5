package remote

import (
	"slices"
	"strconv"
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
	site    meta.Ino    // the directory that is replaced, or 0
}

// step is one call in a history.
type step interface {
	// part groups the steps that affect each other.
	part() int
	// apply changes the state, and reports whether the call could have had this result.
	apply(*state, *Reply) bool
}

type (
	createStep      struct{ name int }
	lookupStep      struct{ name int }
	unlinkStep      struct{ name int }
	renameStep      struct{ from, to int }
	moveDirStep     struct{ dir, from, to int }
	appendStep      struct{}
	sizeStep        struct{}
	unlockStep      struct{}
	listStep        struct{}
	countLinksStep  struct{ ino meta.Ino }
	replaceSiteStep struct{ with meta.Ino }
	lookupSiteStep  struct{}
	linkStep        struct {
		ino  meta.Ino
		name int
	}
	lockStep struct {
		owner uint64
		waits bool
	}
)

const parts = 5

func (createStep) part() int      { return 0 }
func (lookupStep) part() int      { return 0 }
func (unlinkStep) part() int      { return 0 }
func (renameStep) part() int      { return 0 }
func (listStep) part() int        { return 0 }
func (linkStep) part() int        { return 0 }
func (countLinksStep) part() int  { return 0 }
func (replaceSiteStep) part() int { return 4 }
func (lookupSiteStep) part() int  { return 4 }
func (moveDirStep) part() int     { return 1 }
func (appendStep) part() int      { return 2 }
func (sizeStep) part() int        { return 2 }
func (lockStep) part() int        { return 3 }
func (unlockStep) part() int      { return 3 }

func fails(r *Reply, with syscall.Errno) bool { return r.Errno == uint32(with) }

func (c createStep) apply(s *state, r *Reply) bool {
	if s.files[c.name] != 0 {
		return fails(r, syscall.EEXIST)
	}
	unused := !slices.Contains(s.files[:], r.Ino)
	s.files[c.name] = r.Ino
	return r.Errno == 0 && unused
}

func (c lookupStep) apply(s *state, r *Reply) bool {
	return r.Ino == s.files[c.name] && (r.Ino != 0 || fails(r, syscall.ENOENT))
}

func (c unlinkStep) apply(s *state, r *Reply) bool {
	if s.files[c.name] == 0 {
		return fails(r, syscall.ENOENT)
	}
	s.files[c.name] = 0
	return r.Errno == 0
}

func (c renameStep) apply(s *state, r *Reply) bool {
	moved := s.files[c.from]
	if moved == 0 {
		return fails(r, syscall.ENOENT)
	}
	if s.files[c.to] != moved {
		s.files[c.from], s.files[c.to] = 0, moved
	}
	return r.Errno == 0
}

func (c linkStep) apply(s *state, r *Reply) bool {
	if s.files[c.name] != 0 {
		return fails(r, syscall.EEXIST)
	}
	s.files[c.name] = c.ino
	return r.Errno == 0
}

// apply counts the file's first name, which is in another directory.
func (c countLinksStep) apply(s *state, r *Reply) bool {
	links := uint32(1)
	for _, ino := range s.files {
		if ino == c.ino {
			links++
		}
	}
	return r.Errno == 0 && r.Inode.Nlink == links
}

func (listStep) apply(s *state, r *Reply) bool {
	var listed [len(s.files)]meta.Ino
	entries, err := r.Entries()
	for _, e := range entries {
		if name, err := strconv.Atoi(e.Name); err == nil {
			listed[name] = e.Ino
		}
	}
	return err == nil && r.End && listed == s.files
}

func (c replaceSiteStep) apply(s *state, r *Reply) bool {
	s.site = c.with
	return r.Errno == 0
}

func (lookupSiteStep) apply(s *state, r *Reply) bool {
	return r.Ino == s.site && (r.Ino != 0 || fails(r, syscall.ENOENT))
}

func (c moveDirStep) apply(s *state, r *Reply) bool {
	switch {
	case s.parents[c.dir] != c.from:
		return fails(r, syscall.ENOENT)
	case c.to != 0 && s.parents[c.to-1] == c.dir+1:
		return fails(r, syscall.EINVAL)
	}
	s.parents[c.dir] = c.to
	return r.Errno == 0
}

func (appendStep) apply(s *state, r *Reply) bool {
	s.size += r.Value
	return r.Errno == 0 && r.Value == tokenSize
}

func (sizeStep) apply(s *state, r *Reply) bool { return r.Errno == 0 && r.Inode.Size == s.size }

func (c lockStep) apply(s *state, r *Reply) bool {
	if s.holder != 0 {
		return !c.waits && fails(r, syscall.EAGAIN)
	}
	s.holder = c.owner
	return r.Errno == 0
}

func (unlockStep) apply(s *state, r *Reply) bool {
	s.holder = 0
	return r.Errno == 0
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, call, result any) (bool, any) {
		s := before.(state)
		possible := call.(step).apply(&s, result.(*Reply))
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
