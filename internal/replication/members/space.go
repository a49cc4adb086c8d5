package members

import (
	"cmp"
	"slices"
)

// A replica whose disk is full must harm a volume no more than one that is down. The leader
// therefore limits writes by the free space of the best quorum, not by that of the fullest disk,
// and sends no records to a full replica outside that quorum.

const (
	// LowSpace is the free space, in bytes, below which a replica counts as full. It exceeds the
	// largest frame, so a replica that is not full can always store the next one.
	LowSpace = 8 << 20
	// WorthDegrading is the free space, in bytes, that a quorum must have before it continues
	// without a replica whose disk is full. Disks that fill up together thus stay in sync, and
	// applications get ENOSPC.
	WorthDegrading = 32 << 20
)

// Space is what a leader knows about the disk of one member.
type Space struct {
	ID    uint64
	Bytes int64 // free for volumes, as last reported
	// Unreachable members have stopped reporting, but are expected back: it is better to wait for
	// one of them than to fail writes because of a full disk.
	Unreachable bool
	Behind      bool // the member is missing records that were withheld from it
}

// Full reports whether the member's disk cannot take further writes.
func (s Space) Full() bool { return s.Bytes < LowSpace }

// preference orders members by how useful they are to a quorum; lower is better.
func (s Space) preference() int {
	switch {
	case !s.Full() && !s.Unreachable:
		return 0
	case !s.Full():
		return 1
	case s.Unreachable:
		return 4
	case s.Behind:
		return 3
	}
	return 2
}

// BestQuorum returns the size voters that can store the most data, or all voters if there are
// fewer. The caller omits members that are down. BestQuorum reorders the slice.
func BestQuorum(voters []Space, size int) []Space {
	slices.SortStableFunc(voters, func(a, b Space) int {
		return cmp.Or(a.preference()-b.preference(), cmp.Compare(b.Bytes, a.Bytes))
	})
	return voters[:min(size, len(voters))]
}
